package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock"
)

// playShop is the environment variable that makes the test binary run the program. Tests can then
// start real processes without a build.
const playShop = "DISTLOCK_TEST_PLAY_SHOP"

func TestMain(m *testing.M) {
	if os.Getenv(playShop) != "" {
		main()
	}
	os.Exit(m.Run())
}

// database is a database to test with. SQLite is always used, and PostgreSQL if
// DISTLOCK_TEST_POSTGRES has a DSN. DISTLOCK_TEST_DATABASES=all requires both.
type database struct {
	kind distlock.Dialect
	dsn  string
}

func databases(t *testing.T) []database {
	t.Helper()
	list := []database{{kind: distlock.SQLite}}
	if dsn := os.Getenv("DISTLOCK_TEST_POSTGRES"); dsn != "" {
		list = append(list, database{distlock.Postgres, dsn})
	} else if os.Getenv("DISTLOCK_TEST_DATABASES") == "all" {
		t.Error("DISTLOCK_TEST_DATABASES is all, and DISTLOCK_TEST_POSTGRES has no DSN")
	}
	return list
}

// TestCount fills the tables by hand, to show that the counts come from the database alone.
func TestCount(t *testing.T) {
	t.Parallel()
	type row struct {
		stock int64 // as the order read it
		fence int64
	}
	tests := []struct {
		name    string
		mode    mode
		left    int64 // items removed from the stock
		orders  []row
		refused [][2]int64 // the rejected fence and the newest fence at that time
		want    result
	}{
		{name: "nothing", mode: fences},
		{name: "in turn", mode: locks, left: 3, orders: []row{{0, 5}, {-1, 6}, {-2, 6}}, want: result{orders: 3}},
		{name: "a late write", mode: locks, left: 1, orders: []row{{0, 6}, {-1, 7}, {0, 5}}, want: result{orders: 3, oversold: 2, stale: 1}},
		{name: "two late writes", mode: locks, left: 2, orders: []row{{0, 7}, {0, 6}, {-1, 5}, {-2, 8}}, want: result{orders: 4, oversold: 2, stale: 2}},
		{name: "refused", mode: fences, left: 2, orders: []row{{0, 6}, {-1, 7}}, refused: [][2]int64{{5, 7}}, want: result{orders: 2, rejected: 1}},
		{name: "refused without need", mode: fences, left: 1, orders: []row{{0, 6}}, refused: [][2]int64{{6, 6}, {7, 6}, {5, 6}},
			want: result{orders: 1, rejected: 1, misrejected: 2}},
		{name: "no fences", mode: none, left: 2, orders: []row{{0, 0}, {0, 0}, {-1, 0}, {0, 0}}, want: result{orders: 4, oversold: 2, stale: 2}},
	}
	for _, d := range databases(t) {
		for _, test := range tests {
			t.Run(string(d.kind)+"/"+test.name, func(t *testing.T) {
				t.Parallel()
				ctx := t.Context()
				b := newLedger(options{database: d.kind, dsn: d.dsn}, t.TempDir(), test.mode)
				db, err := b.open()
				if err != nil {
					t.Fatal(err)
				}
				defer db.Close()
				defer b.drop(context.WithoutCancel(ctx), db)
				if err := b.create(ctx, db); err != nil {
					t.Fatal(err)
				}
				exec := func(statement string, args ...any) {
					if _, err := db.ExecContext(ctx, statement, args...); err != nil {
						t.Fatal(err)
					}
				}
				exec(`UPDATE stock SET n = n - $1`, test.left)
				for _, o := range test.orders {
					exec(`INSERT INTO orders (sku, shop, stock, fence) VALUES ('sku-42', 'shop-1', $1, $2)`, delivered+o.stock, o.fence)
				}
				for _, r := range test.refused {
					exec(`INSERT INTO refused (sku, shop, fence, newest) VALUES ('sku-42', 'shop-1', $1, $2)`, r[0], r[1])
				}
				if got, err := b.count(ctx, db, test.mode); err != nil || got != test.want {
					t.Errorf("%+v, %v, want %+v", got, err, test.want)
				}
			})
		}
	}
}

func TestCheckRejectsWrongOrEmptyRuns(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		mode   mode
		pauses int
		result result
		want   string // the error text; "" for no error
	}{
		{none, 0, result{}, "no orders: the run proves nothing"},
		{none, 0, result{orders: 9}, "nothing was oversold: the run proves nothing"},
		{none, 0, result{orders: 9, oversold: 1}, ""},
		{locks, 0, result{orders: 9}, ""},
		{locks, 0, result{orders: 9, oversold: 1, stale: 1}, ""}, // the machine itself paused a shop
		{locks, 1, result{orders: 9}, "0 stale writes after 1 pauses: the run proves nothing"},
		{locks, 1, result{orders: 9, stale: 1}, "stale writes, but nothing was oversold: the run proves nothing"},
		{locks, 1, result{orders: 9, oversold: 1, stale: 1}, ""},
		{fences, 0, result{orders: 9}, ""},
		{fences, 0, result{orders: 9, oversold: 1}, "oversold by 1"},
		{fences, 2, result{orders: 9, rejected: 1}, "1 stale writes after 2 pauses: the run proves nothing"},
		{fences, 2, result{orders: 9, rejected: 2, oversold: 3}, "oversold by 3"},
		{fences, 2, result{orders: 9, rejected: 1, stale: 1, oversold: 3}, "1 stale writes were accepted"},
		{fences, 1, result{orders: 9, rejected: 1, misrejected: 1}, "1 valid writes were rejected"},
		{fences, 2, result{orders: 9, rejected: 3}, ""},
	} {
		got := fmt.Sprint(test.result.check(test.mode, test.pauses))
		want := "<nil>"
		if test.want != "" {
			want = fmt.Sprintf("mode %s: %s", test.mode, test.want)
		}
		if got != want {
			t.Errorf("%s after %d pauses, %+v: %s, want %s", test.mode, test.pauses, test.result, got, want)
		}
	}
}

func TestFlags(t *testing.T) {
	t.Setenv("SHOP_DSN", "")
	for args, want := range map[string]string{
		"-mode some":             "-mode some: must be none, locks, fences or all",
		"-database oracle":       "-database oracle: must be sqlite or postgres",
		"-database postgres":     "-database postgres: requires -dsn",
		"-duration 0s":           "-duration 0s: must be positive",
		"-fault sometimes":       "-fault sometimes: must be on, off or a number",
		"-fault -1":              "-fault -1: must be on, off or a number",
		"-mode locks now":        `unexpected "now"`,
		"-fault 3 -mode surplus": "-mode surplus",
	} {
		var output strings.Builder
		if _, err := parse(strings.Fields(args), &output); err == nil || !strings.Contains(output.String(), want) {
			t.Errorf("%s: got error %v and output %q, want an error and output containing %q", args, err, output.String(), want)
		}
	}
	o, err := parse(strings.Fields("-mode fences -database postgres -dsn a -duration 3s -fault off"), io.Discard)
	if err != nil || len(o.modes) != 1 || o.modes[0] != fences || o.database != distlock.Postgres || o.dsn != "a" || o.duration != 3*time.Second || o.pauses != 0 {
		t.Errorf("parse() = %+v, %v, want options that match the flags", o, err)
	}
}

// After an order has read the stock, the database rejects an earlier holder's late write. Otherwise
// the order would overwrite that write with a value computed before it.
func TestFenceIsAdmittedBeforeTheRead(t *testing.T) {
	t.Parallel()
	for _, d := range databases(t) {
		t.Run(string(d.kind), func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), stepTimeout)
			defer cancel()
			b := newLedger(options{database: d.kind, dsn: d.dsn}, t.TempDir(), fences)
			db, err := b.open()
			if err != nil {
				t.Fatal(err)
			}
			defer db.Close()
			defer b.drop(context.WithoutCancel(ctx), db)
			if err := b.create(ctx, db); err != nil {
				t.Fatal(err)
			}
			cluster, err := distlock.Join(distlock.Config{Bind: "127.0.0.1:0", Expect: 1})
			if err != nil {
				t.Fatal(err)
			}
			defer cluster.Close()
			heard, said := io.Pipe()
			defer heard.Close()
			s := &shop{name: "shop-1", mode: fences, locks: cluster, db: db, guard: b.guard(), fault: &fault{out: said, goOn: make(chan struct{}, 1)}}
			s.fault.handle(tellPause)
			answered := make(chan *httptest.ResponseRecorder, 1)
			go func() { // ends with the order, which ends with ctx
				r, w := httptest.NewRequestWithContext(ctx, http.MethodPost, "/orders/"+product, nil), httptest.NewRecorder()
				r.SetPathValue("sku", product)
				s.order(w, r)
				answered <- w
				heard.Close()
			}()
			line, err := bufio.NewReader(heard).ReadString('\n')
			if err != nil {
				t.Fatalf("the order did not come to where it pauses: %v", err)
			}
			fence, err := distlock.ParseFence(strings.TrimSpace(strings.TrimPrefix(line, sayPaused)))
			if err != nil {
				t.Fatalf("got line %q (%v), want a fencing token", line, err)
			}
			if err := s.sell(ctx, product, delivered, fence-1); !errors.Is(err, distlock.ErrStaleFence) {
				t.Errorf("the write of an earlier holder after the read of a later one: %v", err)
			}
			s.fault.handle(tellGoOn)
			if w := <-answered; w.Code != http.StatusOK {
				t.Errorf("got %d %q, want 200", w.Code, w.Body)
			}
			if got, err := b.count(ctx, db, fences); err != nil || got != (result{orders: 1}) {
				t.Errorf("count() = %+v, %v, want 1 order and all other counts 0", got, err)
			}
		})
	}
}
