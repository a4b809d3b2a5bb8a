// Fences runs one action on a store's fencing tokens and prints the result. It must compile with
// every release.
//
//	fences STORE ADDRESS SPACE {schema | create | prune | write KEY FENCE | read KEY}
//
// SPACE is the SQL table name or the key prefix.
//
//nolint:forbidigo // a standalone program
package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"time"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/jackc/pgx/v5/stdlib"
	"github.com/redis/go-redis/v9"
	_ "modernc.org/sqlite"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/contrib/redisfence"
	"github.com/godistlock/distlock/contrib/s3fence"
)

// action is the command line. Only "write" has a fence and content.
type action struct {
	store, address, space string
	verb, key             string
	fence                 distlock.Fence
	content               string
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	switch result, err := run(ctx, os.Args[1:]); {
	case errors.Is(err, distlock.ErrStaleFence):
		fmt.Print("stale")
	case err != nil:
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	default:
		fmt.Print(result)
	}
}

func run(ctx context.Context, args []string) (result string, err error) {
	args = append(args, make([]string, 6)...)
	a := action{store: args[0], address: args[1], space: args[2], verb: args[3], key: args[4], content: "written under " + args[5]}
	if a.verb == "write" {
		if a.fence, err = distlock.ParseFence(args[5]); err != nil {
			return "", err
		}
	}
	if a.verb == "schema" {
		return a.guard().TableSQL()
	}
	switch a.store {
	case "postgres":
		return "ok", a.inSQL(ctx, "pgx")
	case "mysql", "sqlite":
		return "ok", a.inSQL(ctx, a.store)
	case "redis", "redis-guard":
		return a.inRedis(ctx)
	case "s3":
		return a.inBucket(ctx)
	}
	return "", fmt.Errorf("unknown store %q", a.store)
}

// pruner is implemented by the SQLGuard of the releases that can prune.
type pruner interface {
	Prune(context.Context, *sql.DB, time.Duration) (int64, error)
}

func (a action) guard() distlock.SQLGuard {
	return distlock.SQLGuard{Dialect: distlock.Dialect(a.store), Table: a.space}
}

func (a action) inSQL(ctx context.Context, driver string) error {
	db, err := sql.Open(driver, a.address)
	if err != nil {
		return err
	}
	defer db.Close()
	guard := a.guard()
	switch a.verb {
	case "create":
		return guard.CreateTable(ctx, db)
	case "prune": // until the database's clock has passed the time of a row
		for {
			if removed, err := any(guard).(pruner).Prune(ctx, db, 0); removed > 0 || err != nil {
				return err
			}
			time.Sleep(50 * time.Millisecond)
		}
	}
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	if err := guard.Admit(ctx, tx, a.key, a.fence); err != nil {
		return errors.Join(err, tx.Rollback())
	}
	return tx.Commit()
}

func (a action) inRedis(ctx context.Context) (string, error) {
	client, key := redis.NewClient(&redis.Options{Addr: a.address}), a.space+a.key
	defer client.Close()
	switch {
	case a.verb == "read":
		return client.Get(ctx, key).Result()
	case a.verb != "write":
		return "ok", nil
	case a.store == "redis-guard":
		return "ok", distlock.StoredGuard(redisfence.New(client)).Admit(ctx, key, a.fence)
	}
	return "ok", redisfence.New(client).Set(ctx, key, a.fence, a.content)
}

func (a action) inBucket(ctx context.Context) (string, error) {
	switch a.verb {
	case "read":
		content, _, err := s3fence.Get(ctx, bucket(a.address), a.space+a.key)
		return string(content), err
	case "write":
		return "ok", s3fence.Put(ctx, bucket(a.address), a.space+a.key, a.fence, []byte(a.content))
	}
	return "ok", nil
}
