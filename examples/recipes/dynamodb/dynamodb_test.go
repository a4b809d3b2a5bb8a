package dynamodb

import (
	"context"
	"errors"
	"strconv"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/dynamodb"
	"github.com/aws/aws-sdk-go-v2/service/dynamodb/types"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/examples/recipes/internal/recipetest"
)

func open(t *testing.T) *dynamodb.Client {
	db := dynamodb.New(dynamodb.Options{
		BaseEndpoint: new("http://" + recipetest.Server(t, "DISTLOCK_TEST_DYNAMODB")),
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
		recipetest.Must(t, err)
	}
	return db
}

func key(id string) Item { return Item{"id": &types.AttributeValueMemberS{Value: id}} }

func count(it Item) (n int64) {
	if value, ok := it["count"].(*types.AttributeValueMemberN); ok {
		n, _ = strconv.ParseInt(value.Value, 10, 64)
	}
	return n
}

func TestPausedHolderCannotWriteLate(t *testing.T) {
	db := open(t)
	update := func(ctx context.Context, lock *distlock.Lock, change recipetest.Change) error {
		a, errA := Read(ctx, db, lock.Fence(), key(lock.Key()+"/a"))
		b, errB := Read(ctx, db, lock.Fence(), key(lock.Key()+"/b"))
		if err := errors.Join(errA, errB); err != nil {
			return err
		}
		n := change(count(a) + count(b))
		a["count"], b["count"] = number(n/2), number(n-n/2)
		return Write(ctx, db, a, b)
	}
	// The emulator is slow at transactions, so run fewer rounds.
	recipetest.PausedHolders(t, recipetest.Resource{Update: update, Rounds: 200})
}

func TestOneStaleItemRejectsAll(t *testing.T) {
	db := open(t)
	get := func(fence distlock.Fence, id string) Item {
		it, err := Read(t.Context(), db, fence, key(id))
		recipetest.Must(t, err)
		return it
	}
	a, b := get(33, "a"), get(33, "b")
	get(34, "b")
	a["count"] = number(1)
	err := Write(t.Context(), db, a, b)
	if n := count(get(34, "a")); !errors.Is(err, distlock.ErrStaleFence) || n != 0 {
		t.Fatalf("got count %d, error %v; want 0 and ErrStaleFence", n, err)
	}
}
