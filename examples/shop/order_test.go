package main

import (
	"database/sql"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
)

func newSQLiteLedger(t *testing.T) (ledger, *sql.DB) {
	b := newLedger(options{database: distlock.SQLite}, t.TempDir(), fences)
	db, err := b.open()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	if err := b.create(t.Context(), db); err != nil {
		t.Fatal(err)
	}
	return b, db
}

func TestCauseOfAFailedOrderGoesOnlyToTheLog(t *testing.T) {
	defer log.SetOutput(log.Writer())
	b, db := newSQLiteLedger(t)
	s := &shop{mode: fences, locks: distlocktest.NewLocker(t), db: db, guard: b.guard(), fault: &fault{out: t.Output()}}
	wantFailure := func(sku string, status int, cause string) {
		t.Helper()
		var logged strings.Builder
		log.SetOutput(&logged)
		r, w := httptest.NewRequest(http.MethodPost, "/orders/"+sku, nil), httptest.NewRecorder()
		r.SetPathValue("sku", sku)
		s.order(w, r)
		if w.Code != status || w.Body.String() != "try again later\n" {
			t.Errorf("the customer gets %d %q, want %d and no cause", w.Code, w.Body, status)
		}
		if !strings.Contains(logged.String(), cause) {
			t.Errorf("the log has %q, want %q", &logged, cause)
		}
	}

	wantFailure(strings.Repeat("k", 2000), http.StatusServiceUnavailable, "2000 bytes")
	wantFailure("unknown", http.StatusInternalServerError, "no rows")
	const greatestFence = 1<<53 - 1
	if err := s.admit(t.Context(), product, greatestFence); err != nil {
		t.Fatal(err)
	}
	wantFailure(product, http.StatusConflict, distlock.ErrStaleFence.Error())
	db.Close()
	wantFailure(product, http.StatusInternalServerError, "database is closed")
}
