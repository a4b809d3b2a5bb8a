package sqltest

import (
	"database/sql"
	"os"
	"testing"

	"github.com/godistlock/distlock"
)

func needGalera(t *testing.T) {
	if os.Getenv("DISTLOCK_TEST_GALERA2") == "" {
		t.Skip("the test needs two Galera nodes: run it under .ci/databases galera")
	}
}

func TestGaleraTx(t *testing.T) {
	needGalera(t)
	const options = "?wsrep_sync_wait=7"
	d := onServer(distlock.MySQL, "mysql", os.Getenv("DISTLOCK_TEST_GALERA1")+options)
	checkDriver(t, d)
	t.Run("across nodes", func(t *testing.T) {
		checkKeysInTx(t, d, d.open(t), d.openBy(t, os.Getenv("DISTLOCK_TEST_GALERA2")+options))
	})
}

// A holder admits its fence a second time at one node, and is paused. The next holder commits at
// the other node. The first node has not applied that yet when the paused holder commits.
func TestGaleraRejectsALateWrite(t *testing.T) {
	needGalera(t)
	d := database{dialect: distlock.MySQL, driver: "mysql"}
	one, two := d.openBy(t, os.Getenv("DISTLOCK_TEST_GALERA1")), d.openBy(t, os.Getenv("DISTLOCK_TEST_GALERA2")+"?wsrep_sync_wait=7")
	g, stock, large := d.guard(t, one), stockOf(t, d, one), d.unique(t, one, "large")
	exec(t, one, "CREATE TABLE "+large+" (id INT PRIMARY KEY, n INT)")
	exec(t, one, "INSERT INTO "+large+" SELECT seq, 0 FROM seq_1_to_50000")
	for fence := distlock.Fence(1); fence < 20; fence += 2 {
		wants(t, "the first admission", admitted(two, g, sql.LevelDefault, fence, "k"), nil)
		number(t, one, "SET STATEMENT wsrep_sync_wait = 1 FOR SELECT COUNT(*) FROM "+stock)
		late := begin(t, one, sql.LevelDefault)
		wants(t, "the second admission", g.Admit(t.Context(), late, "k", fence), nil)
		exec(t, late, "UPDATE "+stock+" SET n = n + 1")
		exec(t, two, "UPDATE "+large+" SET n = n + 1") // keeps the first node behind
		wants(t, "the next holder", admitted(two, g, sql.LevelDefault, fence+1, "k"), nil)
		if err := late.Commit(); retryReason(err) == "" {
			t.Errorf("the late commit of fence %d returns %v; want a conflict", fence, err)
		}
	}
	if n := number(t, two, "SELECT MAX(n) FROM "+stock); n != 0 {
		t.Errorf("%d late writes were accepted", n)
	}
}
