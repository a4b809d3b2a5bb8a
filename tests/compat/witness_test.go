package compat

import (
	"database/sql"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	_ "modernc.org/sqlite"

	"github.com/godistlock/distlock"
)

// updateTTL keeps a takeover short, and lets the sessions outlast the stalls of a busy machine.
const updateTTL = 4 * time.Second

// witness is an SQLWitness on SQLite. The test serves it over HTTP, because programs/member is
// built without drivers.
type witness struct {
	t     *testing.T
	store distlock.SQLWitness
	url   string
	reads atomic.Int64
}

func serveWitness(t *testing.T) *witness {
	db := must(sql.Open("sqlite", filepath.Join(t.TempDir(), "witness.db")+"?_pragma=synchronous(off)"))
	db.SetMaxOpenConns(1)
	w := &witness{t: t, store: distlock.SQLWitness{DB: db, Dialect: distlock.SQLite}}
	server := httptest.NewServer(w)
	t.Cleanup(func() { server.Close(); db.Close() })
	w.url = server.URL
	return w
}

func (w *witness) ServeHTTP(out http.ResponseWriter, r *http.Request) {
	var reply struct {
		Record  []byte
		Version string
		Swapped bool
	}
	var err error
	if q := r.URL.Query(); r.Method == http.MethodGet {
		w.reads.Add(1)
		reply.Record, reply.Version, err = w.store.Load(r.Context(), q.Get("group"))
	} else {
		reply.Version, reply.Swapped, err = w.store.Swap(r.Context(), q.Get("group"), q.Get("version"), []byte(q.Get("record")))
	}
	if err != nil {
		http.Error(out, err.Error(), http.StatusInternalServerError)
		return
	}
	json.NewEncoder(out).Encode(reply)
}

type record struct {
	Cluster                     string
	Beat, Ceiling, Takeovers    uint64
	Durable                     bool
	Complete, Released, Stopped bool  // 4798e0a writes none of them
	MissedAt                    int64 // only in a notice
	Detached                    struct{ Pages int }
}

// load returns the text of the stored record, or nothing if there is none.
func (w *witness) load() []byte {
	w.t.Helper()
	return w.loadAs("distlock")
}

// loadAs is load for the record or page with the given name.
func (w *witness) loadAs(name string) []byte {
	w.t.Helper()
	data, _, err := w.store.Load(w.t.Context(), name)
	if err != nil {
		w.t.Fatal(err)
	}
	return data
}

// record returns the stored record, or zero if there is none.
func (w *witness) record() (r record) {
	w.t.Helper()
	if data := w.load(); len(data) > 0 {
		decode(w.t, string(data), &r)
	}
	return r
}

// put stores the first record, and returns it.
func (w *witness) put(text string) record {
	w.t.Helper()
	w.putAs("distlock", text)
	return w.record()
}

// putAs stores the first version of the record or page with the given name.
func (w *witness) putAs(name, text string) {
	w.t.Helper()
	if _, swapped, err := w.store.Swap(w.t.Context(), name, "", []byte(text)); !swapped {
		w.t.Fatalf("the witness does not store %s: %v", name, err)
	}
}

// replace overwrites the record, even if a leader is writing heartbeats.
func (w *witness) replace(text string) {
	w.t.Helper()
	for swapped := false; !swapped; {
		_, version, err := w.store.Load(w.t.Context(), "distlock")
		if err == nil {
			_, swapped, err = w.store.Swap(w.t.Context(), "distlock", version, []byte(text))
		}
		if err != nil {
			w.t.Fatal(err)
		}
	}
}
