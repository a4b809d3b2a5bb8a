package gorm

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"gorm.io/driver/postgres"
	"gorm.io/gorm"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/examples/recipes/internal/recipetest"
)

type Stock struct {
	ID    string
	Count int64
	Sales []Sale
}

type Sale struct {
	ID      int
	StockID string
}

var guard = distlock.SQLGuard{Dialect: distlock.Postgres, Table: "public.distlock_fences"}

func eachConfig(t *testing.T, test func(*testing.T, *gorm.DB)) {
	dsn := recipetest.Server(t, "DISTLOCK_TEST_POSTGRES")
	for _, prepare := range []bool{false, true} {
		t.Run(fmt.Sprint("PrepareStmt=", prepare), func(t *testing.T) {
			orm, err := gorm.Open(postgres.Open(dsn), &gorm.Config{PrepareStmt: prepare})
			recipetest.Must(t, err)
			db, err := orm.DB()
			recipetest.Must(t, err)
			defer db.Close()
			recipetest.Must(t, orm.Migrator().DropTable(&Sale{}, &Stock{}))
			recipetest.Must(t, orm.AutoMigrate(&Stock{}, &Sale{}))
			recipetest.Must(t, guard.CreateTable(t.Context(), db))
			test(t, orm)
		})
	}
}

func TestPausedHolderCannotWriteLate(t *testing.T) {
	eachConfig(t, func(t *testing.T, orm *gorm.DB) {
		update := func(ctx context.Context, lock *distlock.Lock, change recipetest.Change) error {
			return Tx(ctx, guard, orm, lock, func(orm *gorm.DB) error {
				var stock Stock
				if err := orm.FirstOrInit(&stock, Stock{ID: lock.Key()}).Error; err != nil {
					return err
				}
				stock.Count = change(stock.Count)
				return orm.Save(&stock).Error
			})
		}
		recipetest.PausedHolders(t, recipetest.Resource{Update: update, Blocks: true})
	})
}

func TestOwnTransactionsEndWithTheGuard(t *testing.T) {
	eachConfig(t, func(t *testing.T, orm *gorm.DB) {
		ctx, lock := t.Context(), recipetest.Lock(t, t.Name())
		for commits, result := range []error{errors.New("roll back"), nil} {
			err := Tx(ctx, guard, orm, lock, func(orm *gorm.DB) error {
				recipetest.Must(t, orm.Create(&Stock{ID: "a", Sales: []Sale{{}, {}}}).Error)
				recipetest.Must(t, orm.CreateInBatches([]Stock{{ID: "b"}, {ID: "c"}}, 1).Error)
				recipetest.Must(t, orm.Transaction(func(orm *gorm.DB) error {
					return orm.Session(&gorm.Session{PrepareStmt: true}).Save(&Stock{ID: "d"}).Error
				}))
				if err := orm.Begin().Error; !errors.Is(err, gorm.ErrInvalidTransaction) {
					t.Errorf("Begin() error = %v, want ErrInvalidTransaction", err)
				}
				return result
			})
			var stocks, sales int64
			recipetest.Must(t, orm.Model(&Stock{}).Count(&stocks).Error)
			recipetest.Must(t, orm.Model(&Sale{}).Count(&sales).Error)
			if !errors.Is(err, result) || int(stocks+sales) != 6*commits {
				t.Fatalf("got %d rows and error %v, want %d and %v", stocks+sales, err, 6*commits, result)
			}
		}
	})
}
