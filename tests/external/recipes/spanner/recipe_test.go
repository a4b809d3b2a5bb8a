package spanner

import (
	"context"
	"errors"
	"testing"

	"cloud.google.com/go/spanner"
	database "cloud.google.com/go/spanner/admin/database/apiv1"
	"cloud.google.com/go/spanner/admin/database/apiv1/databasepb"
	instance "cloud.google.com/go/spanner/admin/instance/apiv1"
	"cloud.google.com/go/spanner/admin/instance/apiv1/instancepb"
	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/tests/external/recipes/internal/proof"
)

const fencesDDL = "CREATE TABLE Fences (Name STRING(MAX), Fence INT64 NOT NULL) PRIMARY KEY (Name)"

// admit shows the fence for key. Call it first in the transaction.
func admit(ctx context.Context, tx *spanner.ReadWriteTransaction, key string, fence int64) error {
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

func createDatabase(t *testing.T) (name string) {
	t.Setenv("SPANNER_EMULATOR_HOST", proof.Server(t, "DISTLOCK_TEST_SPANNER"))
	ctx := t.Context()
	instances, err := instance.NewInstanceAdminClient(ctx)
	proof.Must(t, err)
	defer instances.Close()
	_, err = instances.CreateInstance(ctx, &instancepb.CreateInstanceRequest{
		Parent: "projects/test", InstanceId: "test", Instance: &instancepb.Instance{},
	})
	proof.Must(t, err)
	databases, err := database.NewDatabaseAdminClient(ctx)
	proof.Must(t, err)
	defer databases.Close()
	creation, err := databases.CreateDatabase(ctx, &databasepb.CreateDatabaseRequest{
		Parent:          "projects/test/instances/test",
		CreateStatement: "CREATE DATABASE shop",
		ExtraStatements: []string{
			fencesDDL, "CREATE TABLE Stock (Name STRING(MAX), N INT64) PRIMARY KEY (Name)",
		},
	})
	proof.Must(t, err)
	db, err := creation.Wait(ctx)
	proof.Must(t, err)
	return db.Name
}

func TestPausedHolderCannotWriteLate(t *testing.T) {
	db := createDatabase(t)
	update := func(ctx context.Context, lock *distlock.Lock, change proof.Change) error {
		// Holders do not share a client: the emulator allows one transaction per session.
		client, err := spanner.NewClient(ctx, db)
		if err != nil {
			return err
		}
		defer client.Close()
		_, err = client.ReadWriteTransaction(ctx,
			func(ctx context.Context, tx *spanner.ReadWriteTransaction) error {
				if err := admit(ctx, tx, lock.Key(), int64(lock.Fence())); err != nil {
					return err
				}
				return readAndWrite(ctx, tx, lock.Key(), change)
			})
		return err
	}
	proof.Run(t, proof.Resource{Update: update, Blocks: true})
}

func readAndWrite(
	ctx context.Context, tx *spanner.ReadWriteTransaction, key string, change proof.Change,
) error {
	var n int64
	rows := tx.Read(ctx, "Stock", spanner.Key{key}, []string{"N"})
	if err := rows.Do(func(row *spanner.Row) error { return row.Columns(&n) }); err != nil {
		return err
	}
	return tx.BufferWrite([]*spanner.Mutation{
		spanner.InsertOrUpdate("Stock", []string{"Name", "N"}, []any{key, change(n)}),
	})
}
