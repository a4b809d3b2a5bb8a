package mongodb

import (
	"context"
	"testing"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/tests/external/recipes/internal/proof"
	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
)

type stock struct{ *mongo.Collection }

func (stock stock) update(ctx context.Context, lock *distlock.Lock, change proof.Change) error {
	// Show the fence and read.
	key, fence := lock.Key(), int64(lock.Fence())
	var doc struct{ Fence, Count int64 }
	err := stock.FindOneAndUpdate(ctx, bson.M{"_id": key}, bson.M{"$max": bson.M{"fence": fence}},
		options.FindOneAndUpdate().SetUpsert(true).SetReturnDocument(options.After)).Decode(&doc)
	if err != nil {
		return err
	}
	if doc.Fence > fence {
		return distlock.ErrStaleFence
	}

	// Write only if the document still has this fence.
	result, err := stock.UpdateOne(ctx, bson.M{"_id": key, "fence": fence},
		bson.M{"$set": bson.M{"count": change(doc.Count)}})
	if err == nil && result.MatchedCount == 0 {
		return distlock.ErrStaleFence
	}
	return err
}

func open(t *testing.T) stock {
	uri := "mongodb://" + proof.Server(t, "DISTLOCK_TEST_MONGODB")
	client, err := mongo.Connect(options.Client().ApplyURI(uri))
	proof.Must(t, err)
	t.Cleanup(func() { _ = client.Disconnect(context.Background()) })
	return stock{client.Database("distlock").Collection(t.Name())}
}

func TestPausedHolderCannotWriteLate(t *testing.T) {
	proof.Run(t, proof.Resource{Update: open(t).update})
}

func TestDocumentWithoutFenceIsUpdated(t *testing.T) {
	ctx, stock := t.Context(), open(t)
	for key, doc := range map[string]bson.M{"missing": {}, "null": {"fence": nil}} {
		doc["_id"], doc["count"] = key, 7
		_, err := stock.InsertOne(ctx, doc)
		proof.Must(t, err)
		proof.Must(t, stock.update(ctx, proof.Lock(t, key), func(n int64) int64 { return n - 1 }))
		proof.Must(t, stock.FindOne(ctx, bson.M{"_id": key, "count": 6}).Err())
	}
}
