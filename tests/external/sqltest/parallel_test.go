package sqltest

import (
	"crypto/rand"
	"database/sql"
	"fmt"
	"os"
	"regexp"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
)

// These tests follow docs/testing.md, which shows how parallel tests share a database.

func startInOwnSchema(t *testing.T, db *sql.DB) (*distlock.Cluster, distlock.SQLGuard) {
	schema := "test_" + rand.Text()
	if _, err := db.Exec("CREATE SCHEMA " + schema); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Exec("DROP SCHEMA " + schema + " CASCADE") })
	guard := distlock.SQLGuard{Dialect: distlock.Postgres, Table: schema + ".distlock_fences"}
	if err := guard.CreateTable(t.Context(), db); err != nil {
		t.Fatal(err)
	}
	cluster, err := distlock.Join(distlock.Config{
		Bind: "127.0.0.1:0", Expect: 1,
		// Omit the rest if the test needs no witness.
		Witness: distlock.SQLWitness{DB: db, Dialect: distlock.Postgres, Table: schema + ".distlock_witness"},
		Group:   schema, Secret: rand.Text() + rand.Text(),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cluster.Close() })
	return cluster, guard
}

func TestTheManualShowsStartInOwnSchema(t *testing.T) {
	function := func(path string) string {
		text, err := os.ReadFile(path)
		wants(t, "ReadFile", err, nil)
		return regexp.MustCompile(`(?sm)^func startInOwnSchema.*?^}`).FindString(string(text))
	}
	if got, want := function("../../../docs/testing.md"), function("parallel_test.go"); got != want || want == "" {
		t.Errorf("the manual shows\n%s\nwant\n%s", got, want)
	}
}

// Every test uses the same key, and schemas come and go while others start.
func TestParallelTestsShareADatabase(t *testing.T) {
	dsn := server(t, "DISTLOCK_TEST_POSTGRES")
	test := func(t *testing.T) {
		db, began := postgres.openBy(t, dsn), time.Now()
		cluster, guard := startInOwnSchema(t, db)
		lock := acquire(t, cluster, "sku-42")
		if took := time.Since(began); took >= 30*time.Second {
			t.Errorf("the first lock took %v, want no wait for the missing record", took)
		}
		for range 20 {
			wants(t, "Tx", guard.Tx(t.Context(), db, lock, nothing), nil)
		}
	}
	var packages sync.WaitGroup
	for i := range 4 {
		packages.Go(func() {
			for range 3 {
				t.Run(fmt.Sprint("package ", i), test)
			}
		})
	}
	packages.Wait()
}
