package gorm

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"testing"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/tests/external/recipes/internal/proof"
	"gorm.io/driver/postgres"
	"gorm.io/gorm"
)

// onTx returns a session of orm that sends its statements to tx.
func onTx(ctx context.Context, orm *gorm.DB, tx *sql.Tx) *gorm.DB {
	session := orm.WithContext(ctx) // a copy, so orm does not change
	session.Statement.ConnPool, session.ConnPool = tx, tx
	return session
}

type Stock struct {
	ID    string
	Count int64
	Sales []Sale
}

type Sale struct {
	ID      int
	StockID string
}

var guard = distlock.SQLGuard{Dialect: distlock.Postgres}

func eachConfig(t *testing.T, test func(*testing.T, *gorm.DB, *sql.DB)) {
	dsn := proof.Server(t, "DISTLOCK_TEST_POSTGRES")
	for _, prepare := range []bool{false, true} {
		t.Run(fmt.Sprint("PrepareStmt=", prepare), func(t *testing.T) {
			orm, err := gorm.Open(postgres.Open(dsn), &gorm.Config{PrepareStmt: prepare})
			proof.Must(t, err)
			db, err := orm.DB()
			proof.Must(t, err)
			defer db.Close()
			proof.Must(t, orm.Migrator().DropTable(&Sale{}, &Stock{}))
			proof.Must(t, orm.AutoMigrate(&Stock{}, &Sale{}))
			proof.Must(t, guard.CreateTable(t.Context(), db))
			test(t, orm, db)
		})
	}
}

func TestPausedHolderCannotWriteLate(t *testing.T) {
	eachConfig(t, func(t *testing.T, orm *gorm.DB, db *sql.DB) {
		update := func(ctx context.Context, lock *distlock.Lock, change proof.Change) error {
			return guard.Tx(ctx, db, lock, func(tx *sql.Tx) error {
				orm := onTx(ctx, orm, tx)
				var stock Stock
				if err := orm.FirstOrInit(&stock, Stock{ID: lock.Key()}).Error; err != nil {
					return err
				}
				stock.Count = change(stock.Count)
				return orm.Save(&stock).Error
			})
		}
		proof.Run(t, proof.Resource{Update: update, Blocks: true})
	})
}

func TestOwnTransactionsEndWithTheGuard(t *testing.T) {
	eachConfig(t, func(t *testing.T, orm *gorm.DB, db *sql.DB) {
		ctx, lock := t.Context(), proof.Lock(t, t.Name())
		for commits, result := range []error{errors.New("roll back"), nil} {
			err := guard.Tx(ctx, db, lock, func(tx *sql.Tx) error {
				orm := onTx(ctx, orm, tx)
				proof.Must(t, orm.Create(&Stock{ID: "a", Sales: []Sale{{}, {}}}).Error)
				proof.Must(t, orm.CreateInBatches([]Stock{{ID: "b"}, {ID: "c"}}, 1).Error)
				proof.Must(t, orm.Transaction(func(orm *gorm.DB) error {
					return orm.Session(&gorm.Session{PrepareStmt: true}).Save(&Stock{ID: "d"}).Error
				}))
				if err := orm.Begin().Error; !errors.Is(err, gorm.ErrInvalidTransaction) {
					t.Errorf("Begin: %v", err)
				}
				return result
			})
			var stocks, sales int64
			proof.Must(t, orm.Model(&Stock{}).Count(&stocks).Error)
			proof.Must(t, orm.Model(&Sale{}).Count(&sales).Error)
			if !errors.Is(err, result) || int(stocks+sales) != 6*commits {
				t.Fatalf("%d rows after %d commits; error: %v", stocks+sales, commits, err)
			}
		}
	})
}
