// Package spanner checks fencing tokens in Cloud Spanner, using a table with one row per key.
//
// A paused holder blocks its successors until Spanner aborts its idle transaction.
package spanner

import (
	"context"
	"errors"

	"cloud.google.com/go/spanner"

	"github.com/godistlock/distlock"
)

// FencesDDL creates the table that [Admit] uses.
const FencesDDL = "CREATE TABLE Fences (Name STRING(MAX), Fence INT64 NOT NULL) PRIMARY KEY (Name)"

// Admit records the token for key, or returns distlock.ErrStaleFence if key has a newer one. Call
// it for each key at the start of a serializable transaction, before any other read.
func Admit(ctx context.Context, tx *spanner.ReadWriteTransaction, key string, fence int64) error {
	var newest int64
	row, err := tx.ReadRow(ctx, "Fences", spanner.Key{key}, []string{"Fence"})
	if err == nil {
		err = row.Columns(&newest)
	}
	if err != nil && !errors.Is(err, spanner.ErrRowNotFound) {
		return err
	}
	if newest > fence {
		return distlock.ErrStaleFence
	}
	return tx.BufferWrite([]*spanner.Mutation{
		spanner.InsertOrUpdate("Fences", []string{"Name", "Fence"}, []any{key, fence}),
	})
}
