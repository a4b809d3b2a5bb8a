package compat

import (
	"database/sql"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	_ "modernc.org/sqlite"

	"github.com/godistlock/distlock"
)

// updateTTL keeps a takeover short, and lets the sessions outlast the stalls of a busy machine.
const updateTTL = 4 * time.Second

// TestRollingUpdateAndBack covers the releases that have witnesses.
func TestUpdateAddsWitness(t *testing.T) {
	eachReleaseThatMixes(t, func(t *testing.T, release *tree) {
		var cases sync.WaitGroup // they mostly wait, so together they count as one parallel test
		defer cases.Wait()
		cases.Go(func() {
			t.Run("memory", func(t *testing.T) {
				u, w := addWitness(t, release, setup{ttl: updateTTL})
				joinAsClient(u, release)
				loseMajority(u, w)
			})
		})
		cases.Go(func() {
			t.Run("durable", func(t *testing.T) {
				u, _ := addWitness(t, release, setup{durable: true, ttl: updateTTL})
				m := leaderFirst(u.members)[1]
				m.call("fill", "", nil)
				m.await("a snapshot", func() bool { return inSnapshots(m, "fill/") })
				refuseDataDir(m, release, "snapshot")
			})
		})
		cases.Go(func() {
			t.Run("durable without a snapshot", func(t *testing.T) {
				m := newMembers(t, "member-", 1, setup{durable: true, ttl: updateTTL, witness: serveWitness(t)})[0]
				start(t, working, m)
				refuseDataDir(m, release, "entry")
			})
		})
	}, not((*tree).hasWitness))
}

// addWitness replaces the processes of the release under load with today's, which have a witness.
func addWitness(t *testing.T, release *tree, s setup) (*update, *witness) {
	w := serveWitness(t)
	u := &update{t: t, members: startCluster(t, release, 3, s), history: newHistory(t)}
	u.load(u.members...)
	order := leaderFirst(u.members)
	before := newStock(order[0], "before/")
	upgrade := func(m *member) {
		m.args = append(m.args, "-witness", w.url)
		u.replace(m, working, m.name+"/")
	}
	upgrade(order[1])
	// Only today's leader can add the witness too early. So leaders restart with the release until
	// today's process leads. Each one must return as a voter.
	restarts, today := 0, order[1]
	today.await("the leadership", func() bool {
		if order = leaderFirst(u.members); order[0] != today {
			restarts++
			u.replace(order[0], release, fmt.Sprint("again-", restarts, "/"))
		}
		return order[0] == today
	})
	upgrade(order[1])
	last := order[2]
	reads := w.reads.Load()
	last.await("rounds of the leader", func() bool { return w.reads.Load() >= reads+6 })
	if r := w.record(); r.Cluster != "" {
		t.Fatalf("the record names the cluster while a process of the release votes: %+v", r)
	}

	upgrade(last)
	last.await("the cluster in the record", func() bool { return w.record().Cluster != "" })
	first := w.record()
	last.await("two beats", func() bool { return w.record().Beat >= first.Beat+2 })
	u.progress(u.members...)
	before.use(last)
	if r := w.record(); r.Cluster != first.Cluster || r.Takeovers != 0 || r.Durable != s.durable {
		t.Errorf("the record was %+v, and is %+v", first, r)
	}
	for _, fault := range checkHistory(read(u.history)) {
		t.Error(fault)
	}
	return u, w
}

// joinAsClient checks that a process of the release, as after a rollback, can still take locks.
// It is not ready, because it could not replace a voter.
func joinAsClient(u *update, release *tree) {
	late := newMembers(u.t, "late-", 1, setup{ttl: updateTTL})[0]
	late.args = append(late.args, "-peers", u.members[0].bind, "-expect", "3")
	launch(u.t, release, late)
	late.await("the reason", func() bool {
		return strings.Contains(request(http.MethodGet, late.web, "/readyz").body, "cannot read the log")
	})
	newStock(late, "late/").use(u.members[0])
	var status struct{ Role string }
	if late.call("status", "", &status); status.Role != "client" {
		u.t.Errorf("a process that cannot read the log has the role %s", status.Role)
	}
	late.kill()
}

// loseMajority kills two voters. Their successors have new names and addresses, and no Peers.
func loseMajority(u *update, w *witness) {
	t, order, history := u.t, leaderFirst(u.members), newHistory(u.t)
	survivor, hold, was := order[2], "key=k&history="+url.QueryEscape(history), w.record()
	survivor.call("hold", hold, nil)
	latest := survivor.lock("key=latest")
	order[0].kill()
	order[1].kill()

	fresh := newMembers(t, "fresh-", 2, setup{ttl: updateTTL})
	for _, m := range fresh {
		m.args = append(m.args, "-peers", "", "-expect", "0", "-witness", w.url)
	}
	launch(t, working, fresh...)
	fresh[0].awaitJoin()
	fresh[0].call("hold", hold, nil)
	awaitReady(survivor, fresh[1])
	leaderFirst(append(fresh, survivor))
	survivor.wantHeld("k")
	if next := survivor.lock("key=next"); next.Fence <= max(latest.Fence, fence(was.Ceiling)) {
		t.Errorf("the fence %d follows the fence %d and the ceiling %d", next.Fence, latest.Fence, was.Ceiling)
	}
	if r := w.record(); r.Cluster == was.Cluster || r.Takeovers != 1 {
		t.Errorf("the record was %+v, and is %+v", was, r)
	}
	if grants := strings.Count(read(history), "begin "); grants != 2 {
		t.Errorf("the history has %d grants", grants)
	}
	for _, fault := range checkHistory(read(history)) {
		t.Error(fault)
	}
}

// refuseDataDir starts the release on the directory of m, which has the new format in an entry or
// in a snapshot. The release must stop, say why, and leave the directory usable.
func refuseDataDir(m *member, release *tree, where string) {
	kept := newStock(m, "kept/")
	m.kill()
	old := startProcess(m.t, release.member(m.t), slices.Concat([]string{"-data", m.data}, m.args, []string{"-witness", ""})...)
	old.awaitEnd()
	lines := strings.Split(strings.TrimSpace(read(old.log)), "\n")
	reason := lines[len(lines)-1]
	if old.cmd.ProcessState.ExitCode() != 1 || !strings.Contains(reason, where+" of version 2") || !strings.HasSuffix(reason, "upgrade this process") {
		m.t.Errorf("the release ends with %s: %s", old.cmd.ProcessState, reason)
	}
	start(m.t, working, m)
	kept.use(m)
}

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
	Complete, Released, Stopped bool // 4798e0a writes none of them
}

// load returns the text of the stored record, or nothing if there is none.
func (w *witness) load() []byte {
	w.t.Helper()
	data, _, err := w.store.Load(w.t.Context(), "distlock")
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
	if _, swapped, err := w.store.Swap(w.t.Context(), "distlock", "", []byte(text)); !swapped {
		w.t.Fatalf("the witness does not store the record: %v", err)
	}
	return w.record()
}
