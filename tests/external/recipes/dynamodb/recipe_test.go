package dynamodb

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/dynamodb"
	"github.com/aws/aws-sdk-go-v2/service/dynamodb/types"
	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/tests/external/recipes/internal/proof"
)

type item = map[string]types.AttributeValue

func number(n any) types.AttributeValue {
	return &types.AttributeValueMemberN{Value: fmt.Sprint(n)}
}

// read shows the fence to an item and returns the item.
func read(ctx context.Context, db *dynamodb.Client, fence distlock.Fence, key item) (item, error) {
	out, err := db.UpdateItem(ctx, &dynamodb.UpdateItemInput{
		TableName:                 aws.String("stock"),
		Key:                       key,
		UpdateExpression:          aws.String("SET fence = :f"),
		ConditionExpression:       aws.String("attribute_not_exists(fence) OR fence <= :f"),
		ExpressionAttributeValues: item{":f": number(fence)},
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

// write stores all items or none. Each item comes from read and keeps its fence attribute.
func write(ctx context.Context, db *dynamodb.Client, items ...item) error {
	var puts []types.TransactWriteItem
	for _, it := range items {
		puts = append(puts, types.TransactWriteItem{Put: &types.Put{
			TableName:                 aws.String("stock"),
			Item:                      it,
			ConditionExpression:       aws.String("fence = :f"),
			ExpressionAttributeValues: item{":f": it["fence"]},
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

func open(t *testing.T) *dynamodb.Client {
	db := dynamodb.New(dynamodb.Options{
		BaseEndpoint: new("http://" + proof.Server(t, "DISTLOCK_TEST_DYNAMODB")),
		Region:       "us-east-1",
		Credentials: aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
			return aws.Credentials{AccessKeyID: "test", SecretAccessKey: "test"}, nil
		}),
	})
	id := new("id")
	_, err := db.CreateTable(t.Context(), &dynamodb.CreateTableInput{
		TableName:            new("stock"),
		BillingMode:          types.BillingModePayPerRequest,
		KeySchema:            []types.KeySchemaElement{{AttributeName: id, KeyType: "HASH"}},
		AttributeDefinitions: []types.AttributeDefinition{{AttributeName: id, AttributeType: "S"}},
	})
	if !errors.As(err, new(*types.ResourceInUseException)) {
		proof.Must(t, err)
	}
	return db
}

func key(id string) item { return item{"id": &types.AttributeValueMemberS{Value: id}} }

func count(it item) (n int64) {
	if value, ok := it["count"].(*types.AttributeValueMemberN); ok {
		n, _ = strconv.ParseInt(value.Value, 10, 64)
	}
	return n
}

func TestPausedHolderCannotWriteLate(t *testing.T) {
	db := open(t)
	update := func(ctx context.Context, lock *distlock.Lock, change proof.Change) error {
		a, errA := read(ctx, db, lock.Fence(), key(lock.Key()+"/a"))
		b, errB := read(ctx, db, lock.Fence(), key(lock.Key()+"/b"))
		if err := errors.Join(errA, errB); err != nil {
			return err
		}
		n := change(count(a) + count(b))
		a["count"], b["count"] = number(n/2), number(n-n/2)
		return write(ctx, db, a, b)
	}
	proof.Run(t, proof.Resource{Update: update, Rounds: 200}) // the fake's transactions are slow
}

func TestOneStaleItemRejectsAll(t *testing.T) {
	db := open(t)
	get := func(fence distlock.Fence, id string) item {
		it, err := read(t.Context(), db, fence, key(id))
		proof.Must(t, err)
		return it
	}
	a, b := get(33, "a"), get(33, "b")
	get(34, "b")
	a["count"] = number(1)
	err := write(t.Context(), db, a, b)
	if n := count(get(34, "a")); !errors.Is(err, distlock.ErrStaleFence) || n != 0 {
		t.Fatalf("count %d, error %v; want 0 and ErrStaleFence", n, err)
	}
}
