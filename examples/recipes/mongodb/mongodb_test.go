package mongodb

import (
	"context"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/examples/recipes/internal/recipetest"
)

func open(t *testing.T) *mongo.Collection {
	uri := "mongodb://" + recipetest.Server(t, "DISTLOCK_TEST_MONGODB")
	client, err := mongo.Connect(options.Client().ApplyURI(uri))
	recipetest.Must(t, err)
	t.Cleanup(func() { _ = client.Disconnect(context.Background()) })
	return client.Database("distlock").Collection(t.Name())
}

func TestPausedHolderCannotWriteLate(t *testing.T) {
	stock := open(t)
	update := func(ctx context.Context, lock *distlock.Lock, change recipetest.Change) error {
		return Update(ctx, stock, lock, change)
	}
	recipetest.PausedHolders(t, recipetest.Resource{Update: update})
}

func TestDocumentWithoutFenceIsUpdated(t *testing.T) {
	ctx, stock := t.Context(), open(t)
	for key, doc := range map[string]bson.M{"missing": {}, "null": {"fence": nil}} {
		doc["_id"], doc["count"] = key, 7
		_, err := stock.InsertOne(ctx, doc)
		recipetest.Must(t, err)
		recipetest.Must(t, Update(ctx, stock, recipetest.Lock(t, key), func(n int64) int64 { return n - 1 }))
		recipetest.Must(t, stock.FindOne(ctx, bson.M{"_id": key, "count": 6}).Err())
	}
}
