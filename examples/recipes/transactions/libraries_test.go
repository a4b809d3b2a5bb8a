package transactions

import (
	"context"
	"database/sql"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/jackc/pgx/v5/stdlib"
	"github.com/jmoiron/sqlx"
	"github.com/uptrace/bun"
	"github.com/uptrace/bun/dialect/pgdialect"
	"github.com/uptrace/bun/driver/pgdriver"
	"gorm.io/driver/postgres"
	"gorm.io/gorm"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/examples/recipes/internal/recipetest"
)

// runTx executes one statement through a recipe, and calls beforeCommit inside the transaction.
type runTx func(ctx context.Context, key string, fence distlock.Fence, statement string, beforeCommit func()) error

var libraries = map[string]func(t *testing.T, dsn string) runTx{
	"sqlx": openSQLX,
	"bun":  openBun,
	"pgx":  openPgx,
	"GORM": func(t *testing.T, dsn string) runTx { return openGORM(t, dsn, &gorm.Config{}) },
	"GORM with PrepareStmt": func(t *testing.T, dsn string) runTx {
		return openGORM(t, dsn, &gorm.Config{PrepareStmt: true})
	},
}

func openSQL(t *testing.T, dsn string) *sql.DB {
	db, err := sql.Open("pgx", dsn)
	recipetest.Must(t, err)
	t.Cleanup(func() { db.Close() })
	return db
}

func openSQLX(t *testing.T, dsn string) runTx {
	db := sqlx.NewDb(openSQL(t, dsn), "pgx")
	return func(ctx context.Context, key string, fence distlock.Fence, statement string, beforeCommit func()) error {
		return WithSQLX(ctx, db, key, fence, func(tx *sqlx.Tx) error {
			_, err := tx.ExecContext(ctx, statement)
			beforeCommit()
			return err
		})
	}
}

func openGORM(t *testing.T, dsn string, config *gorm.Config) runTx {
	db, err := gorm.Open(postgres.New(postgres.Config{Conn: openSQL(t, dsn)}), config)
	recipetest.Must(t, err)
	return func(ctx context.Context, key string, fence distlock.Fence, statement string, beforeCommit func()) error {
		return WithGORM(ctx, db, key, fence, func(tx *gorm.DB) error {
			err := tx.Exec(statement).Error
			beforeCommit()
			return err
		})
	}
}

func openBun(t *testing.T, dsn string) runTx {
	config, err := pgx.ParseConfig(dsn) // pgdriver parses only URLs
	recipetest.Must(t, err)
	network, address := pgconn.NetworkAddress(config.Host, config.Port)
	connector := pgdriver.NewConnector(
		pgdriver.WithNetwork(network), pgdriver.WithAddr(address), pgdriver.WithInsecure(true),
		pgdriver.WithUser(config.User), pgdriver.WithPassword(config.Password), pgdriver.WithDatabase(config.Database),
		pgdriver.WithReadTimeout(time.Minute))
	db := bun.NewDB(sql.OpenDB(connector), pgdialect.New())
	t.Cleanup(func() { db.Close() })
	return func(ctx context.Context, key string, fence distlock.Fence, statement string, beforeCommit func()) error {
		return WithBun(ctx, db, key, fence, func(tx bun.Tx) error {
			_, err := tx.ExecContext(ctx, statement)
			beforeCommit()
			return err
		})
	}
}

func openPgx(t *testing.T, dsn string) runTx {
	db, err := pgxpool.New(t.Context(), dsn)
	recipetest.Must(t, err)
	t.Cleanup(db.Close)
	return func(ctx context.Context, key string, fence distlock.Fence, statement string, beforeCommit func()) error {
		return WithPgx(ctx, db, key, fence, func(tx pgx.Tx) error {
			_, err := tx.Exec(ctx, statement)
			beforeCommit()
			return err
		})
	}
}
