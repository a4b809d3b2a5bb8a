package compat

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// The way back also shows that a cluster keeps to formats of the log, of snapshots and of the
// witness's record that the release reads: each process of the release must become a voter again.
func TestRollingUpdateAndBack(t *testing.T) {
	mixedWithLatest(t, func(t *testing.T, release *tree) {
		// These four cases have each pair of choices.
		for _, c := range []struct {
			name                  string
			durable, pki, witness bool
		}{
			{name: "memory,secret", witness: true},
			{name: "memory,PKI", pki: true},
			{name: "durable,secret", durable: true},
			{name: "durable,PKI", durable: true, pki: true, witness: true},
		} {
			if c.witness {
				c.name += ",witness"
			}
			t.Run(c.name, func(t *testing.T) {
				t.Parallel()
				s := setup{durable: c.durable, pki: c.pki}
				if c.witness {
					s.witness = serveWitness(t)
				}
				rollThereAndBack(t, release, s)
			})
		}
	})
}

func rollThereAndBack(t *testing.T, release *tree, s setup) {
	u := &update{t: t, members: startCluster(t, release, 3, s), history: newHistory(t), lacksStorage: !s.durable && s.witness == nil}
	u.load(u.members...)
	if s.witness != nil {
		u.members[0].await("the cluster in the record", func() bool { return s.witness.record().Cluster != "" })
	}
	for _, to := range []*tree{working, release} {
		jobs := newPausedJobs(u.members[0], "jobs/"+to.name+"/")
		var was record
		if s.witness != nil {
			was = s.witness.record()
		}
		u.roll(to, func() {
			if s.witness != nil {
				u.wantCompleteOnlyWithNames(s.witness)
			}
		})
		jobs.use(u.members[0])
		if s.witness != nil {
			u.wantRecordKept(s.witness, was)
		}
	}
	for _, fault := range checkHistory(read(u.history)) {
		t.Error(fault)
	}
}

// update is a cluster under load whose processes are replaced.
type update struct {
	t       *testing.T
	members []*member
	history string // the file to which all processes append their grants

	// staysClient says that the next process gets no vote, so replace does not wait for that.
	staysClient bool
	// lacksStorage says that the cluster may refuse long locks.
	lacksStorage bool
}

// newStock returns a stock, or nil if the cluster can't store one.
func (u *update) newStock(m *member, prefix string) *stock {
	if u.lacksStorage {
		return nil
	}
	return newStock(m, prefix)
}

// roll replaces a follower, the leader, and the other follower. A roll and its reverse so have a
// leader of each build with a follower of the other. roll calls check after each process.
func (u *update) roll(to *tree, check func()) {
	order := leaderFirst(u.members)
	inSnapshot := u.newStock(order[0], to.name+"/")
	order[0].call("fill", "", nil)
	for i, m := range []*member{order[1], order[0], order[2]} {
		u.replace(m, to, fmt.Sprint(to.name, "-", i, "/"))
		inSnapshot.check(m)
		check()
		if i == 0 && m.data == "" && !strings.Contains(read(m.log), "Installed remote snapshot") {
			u.t.Errorf("%s has not received a snapshot of the other build", m.cmd.Path)
		}
	}
	inSnapshot.use(order[0])
}

// replace lets m leave, and starts another build in its place. Meanwhile one of the others holds a
// key, and one waits for it.
func (u *update) replace(m *member, to *tree, prefix string) {
	others := without(u.members, m)
	holder, waiter, key := others[0], others[1], prefix+"held"
	left, held, waited := u.newStock(m, prefix+"left/"), holder.lock("key="+key), make(chan answer, 1)
	go func() { waited <- waiter.try("lock", "key="+key) }() // ends with the process at the latest
	holder.await("the waiter", func() bool {
		list := holder.locks(key)
		return len(list) == 1 && len(list[0].Waiters) == 1
	})

	m.cmd.Process.Signal(syscall.SIGTERM) // an ended process fails the next check
	if m.awaitEnd(); !m.cmd.ProcessState.Success() {
		u.t.Fatalf("%s of %s leaves with %s", m.name, m.cmd.Path, m.cmd.ProcessState)
	}
	u.progress(others...)
	start(u.t, to, m)
	if !u.staysClient {
		leaderFirst(u.members)
	}
	u.load(m)

	m.wantHeld(key)
	if len(waited) > 0 {
		u.t.Fatalf("the wait for the held key %s has ended: %s", key, (<-waited).body)
	}
	holder.call("unlock", held.query(), nil) // fails if the lock was lost
	var next grant
	if a := <-waited; json.Unmarshal([]byte(a.body), &next) != nil || next.Fence <= held.Fence {
		u.t.Errorf("after the fence %d, the waiter gets: %s", held.Fence, a.body)
	}
	left.use(m)
	u.newStock(m, prefix+"joined/").use(holder)
	for _, each := range u.members { // these pages ask the leader
		each.await("the dashboard", func() bool {
			return strings.Contains(request(http.MethodGet, each.web, "/overview").body, `"proven":true`) &&
				strings.Contains(request(http.MethodGet, each.web, "/keys?prefix="+key).body, next.Fence.String())
		})
	}
	waiter.call("unlock", next.query(), nil)
}

// wantRecordKept checks that the same cluster still writes the record.
func (u *update) wantRecordKept(w *witness, was record) {
	beat := w.record().Beat
	u.members[0].await("a beat", func() bool { return w.record().Beat > beat })
	if r := w.record(); r.Cluster != was.Cluster || r.Takeovers != was.Takeovers || r.Ceiling < was.Ceiling {
		u.t.Errorf("the record was %+v, and is %+v", was, r)
	}
}

// wantCompleteOnlyWithNames checks that the record allows a takeover without a wait only if every
// possible leader names a server before it adds it. A durable cluster never allows that.
func (u *update) wantCompleteOnlyWithNames(w *witness) {
	want := !slices.ContainsFunc(u.members, func(m *member) bool { return m.data != "" })
	if want {
		u.members[0].await("a complete record", func() bool { return w.record().Complete })
	} else if w.record().Complete {
		u.t.Errorf("the record is complete: %s", w.load())
	}
}

// load starts the load of members, and waits until the whole cluster makes progress.
func (u *update) load(members ...*member) {
	for _, m := range members {
		m.call("load", "history="+url.QueryEscape(u.history), nil)
	}
	u.progress(u.members...)
}

// progress waits until each of the members has got 20 more grants.
func (u *update) progress(members ...*member) {
	before := len(read(u.history))
	for _, m := range members {
		m.await("progress", func() bool { return strings.Count(read(u.history)[before:], "begin "+m.name+" ") >= 20 })
	}
}

// newHistory returns an empty file to which processes append their grants.
func newHistory(t *testing.T) string {
	file := filepath.Join(t.TempDir(), "history")
	write(t, file, "")
	return file
}

// checkHistory returns the first faults in a history. A holder appends "begin MEMBER KEY FENCE"
// after its grant and "end …" before it unlocks, so the order of the lines needs no clock.
func checkHistory(history string) (faults []string) {
	holders, fences := map[string]fence{}, map[string]fence{}
	for line := range strings.Lines(history) {
		if len(faults) == 10 || !strings.HasSuffix(line, "\n") { // the load still writes
			break
		}
		var event, name, key string
		var f fence
		_, err := fmt.Sscan(line, &event, &name, &key, &f)
		switch line = strings.TrimSpace(line); {
		case err != nil, event != "begin" && event != "end":
			faults = append(faults, "the load reports: "+line)
		case event == "end":
			delete(holders, key)
		case holders[key] != 0:
			faults = append(faults, fmt.Sprintf("two holders: %s while %d holds", line, holders[key]))
		case f <= fences[key]:
			faults = append(faults, fmt.Sprintf("the fence does not rise: %s after %d", line, fences[key]))
			fallthrough
		default:
			holders[key], fences[key] = f, f
		}
	}
	return faults
}

func TestFaultsInAHistoryAreFound(t *testing.T) {
	for history, want := range map[string]string{
		"begin a k 1\nbegin b other 2\nend a k 1\nbegin b k 3\nbeg": "",
		"begin a k 1\nbegin b k 2\n":                                "two holders",
		"begin a k 2\nend a k 2\nbegin b k 2\n":                     "the fence does not rise",
		"error a: session lost\n":                                   "the load reports",
	} {
		if got, _, _ := strings.Cut(strings.Join(checkHistory(history), "\n"), ":"); got != want {
			t.Errorf("%q: got %q, want %q", history, got, want)
		}
	}
}
