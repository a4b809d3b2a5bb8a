// Package dynamodb checks fencing tokens in DynamoDB by storing the newest token in each item. Call
// [Read] for every item, modify the items, and pass them to a single [Write].
//
// After a TransactionConflict, retry with the same token. With global tables, send all writes to
// one region, because by default each region checks conditions only against its own replica.
package dynamodb

import (
	"context"
	"errors"
	"fmt"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/dynamodb"
	"github.com/aws/aws-sdk-go-v2/service/dynamodb/types"

	"github.com/godistlock/distlock"
)

// Item holds the attributes of an item or of its key.
type Item = map[string]types.AttributeValue

func number(n any) types.AttributeValue {
	return &types.AttributeValueMemberN{Value: fmt.Sprint(n)}
}

// Read records the token in an item and returns the item, creating it if necessary. It is billed as
// a write. It returns distlock.ErrStaleFence if the item already has a newer token.
func Read(ctx context.Context, db *dynamodb.Client, fence distlock.Fence, key Item) (Item, error) {
	out, err := db.UpdateItem(ctx, &dynamodb.UpdateItemInput{
		TableName:                 aws.String("stock"),
		Key:                       key,
		UpdateExpression:          aws.String("SET fence = :f"),
		ConditionExpression:       aws.String("attribute_not_exists(fence) OR fence <= :f"),
		ExpressionAttributeValues: Item{":f": number(fence)},
		ReturnValues:              types.ReturnValueAllNew,
	})
	if errors.As(err, new(*types.ConditionalCheckFailedException)) {
		return nil, distlock.ErrStaleFence
	}
	if err != nil {
		return nil, err
	}
	return out.Attributes, nil
}

// Write stores up to 100 items atomically. Each must come from [Read] and keep its fence attribute.
// Write returns distlock.ErrStaleFence if a newer holder has since read any of them.
func Write(ctx context.Context, db *dynamodb.Client, items ...Item) error {
	var puts []types.TransactWriteItem
	for _, it := range items {
		puts = append(puts, types.TransactWriteItem{Put: &types.Put{
			TableName:                 aws.String("stock"),
			Item:                      it,
			ConditionExpression:       aws.String("fence = :f"),
			ExpressionAttributeValues: Item{":f": it["fence"]},
		}})
	}
	_, err := db.TransactWriteItems(ctx, &dynamodb.TransactWriteItemsInput{TransactItems: puts})
	var canceled *types.TransactionCanceledException
	if errors.As(err, &canceled) {
		for _, reason := range canceled.CancellationReasons {
			if aws.ToString(reason.Code) == "ConditionalCheckFailed" {
				return distlock.ErrStaleFence
			}
		}
	}
	return err
}
