package spanner

import (
	"context"
	"testing"

	"cloud.google.com/go/spanner"
	database "cloud.google.com/go/spanner/admin/database/apiv1"
	"cloud.google.com/go/spanner/admin/database/apiv1/databasepb"
	instance "cloud.google.com/go/spanner/admin/instance/apiv1"
	"cloud.google.com/go/spanner/admin/instance/apiv1/instancepb"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/examples/recipes/internal/recipetest"
)

func createDatabase(t *testing.T) (name string) {
	t.Setenv("SPANNER_EMULATOR_HOST", recipetest.Server(t, "DISTLOCK_TEST_SPANNER"))
	ctx := t.Context()
	instances, err := instance.NewInstanceAdminClient(ctx)
	recipetest.Must(t, err)
	defer instances.Close()
	_, err = instances.CreateInstance(ctx, &instancepb.CreateInstanceRequest{
		Parent: "projects/test", InstanceId: "test", Instance: &instancepb.Instance{},
	})
	recipetest.Must(t, err)
	databases, err := database.NewDatabaseAdminClient(ctx)
	recipetest.Must(t, err)
	defer databases.Close()
	creation, err := databases.CreateDatabase(ctx, &databasepb.CreateDatabaseRequest{
		Parent:          "projects/test/instances/test",
		CreateStatement: "CREATE DATABASE shop",
		ExtraStatements: []string{
			FencesDDL, "CREATE TABLE Stock (Name STRING(MAX), N INT64) PRIMARY KEY (Name)",
		},
	})
	recipetest.Must(t, err)
	db, err := creation.Wait(ctx)
	recipetest.Must(t, err)
	return db.Name
}

func TestPausedHolderCannotWriteLate(t *testing.T) {
	db := createDatabase(t)
	update := func(ctx context.Context, lock *distlock.Lock, change recipetest.Change) error {
		// Holders do not share a client: the emulator allows one transaction per session.
		client, err := spanner.NewClient(ctx, db)
		if err != nil {
			return err
		}
		defer client.Close()
		_, err = client.ReadWriteTransaction(ctx,
			func(ctx context.Context, tx *spanner.ReadWriteTransaction) error {
				if err := Admit(ctx, tx, lock.Key(), int64(lock.Fence())); err != nil {
					return err
				}
				return readAndWrite(ctx, tx, lock.Key(), change)
			})
		return err
	}
	recipetest.PausedHolders(t, recipetest.Resource{Update: update, Blocks: true})
}

func readAndWrite(
	ctx context.Context, tx *spanner.ReadWriteTransaction, key string, change recipetest.Change,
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
