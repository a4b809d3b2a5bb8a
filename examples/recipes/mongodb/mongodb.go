// Package mongodb checks fencing tokens in MongoDB by storing the newest token in each document.
// Existing documents need no migration.
//
// On a replica set, use the "majority" write concern so that a failover can't lose a token.
package mongodb

import (
	"context"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/godistlock/distlock"
)

// Update applies change to the count in the document whose ID is lock's key. A missing document is
// first created with only its ID and token. Update returns distlock.ErrStaleFence if a newer holder
// has already used the document.
func Update(ctx context.Context, stock *mongo.Collection, lock *distlock.Lock, change func(count int64) int64) error {
	// Record the token and read the document in one step.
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

	// Write only if the document still has our token.
	result, err := stock.UpdateOne(ctx, bson.M{"_id": key, "fence": fence},
		bson.M{"$set": bson.M{"count": change(doc.Count)}})
	if err == nil && result.MatchedCount == 0 {
		return distlock.ErrStaleFence
	}
	return err
}
