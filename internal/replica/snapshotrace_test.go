package replica

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock/internal/replica/store"
	"github.com/godistlock/distlock/internal/sim/virtualtime"
	"github.com/hashicorp/raft"
)

// slowSnapshots takes a second to create a snapshot that ends at index.
type slowSnapshots struct {
	raft.SnapshotStore
	index uint64
}

func (s slowSnapshots) Create(version raft.SnapshotVersion, index, term uint64, conf raft.Configuration, confIndex uint64,
	trans raft.Transport) (raft.SnapshotSink, error) {
	if index == s.index {
		time.Sleep(time.Second)
	}
	return s.SnapshotStore.Create(version, index, term, conf, confIndex, trans)
}

// Hazard 38. The follower has applied entry 5 and gets the leader's snapshot of entry 20.
func TestSnapshotDuringAnInstallation(t *testing.T) {
	for name, slow := range map[string]uint64{"its own begins first": 5, "the leader's begins first": 20} {
		t.Run(name, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				f := newFollower(t, store.Memory())
				f.snaps = slowSnapshots{f.snaps, slow}
				f.start()
				defer f.stop()
				if !f.append(2, 1, 1, 5, numbered(2, 5, 2)) {
					t.Fatal("entries 2 to 5 were refused")
				}
				f.applied(5)
				r := f.raft.Load()
				steps := []func() error{
					func() error { return f.trans.betweenInstallations(func() error { return r.Snapshot().Error() }) },
					func() error { return f.install(2, 20, 2) },
				}
				if slow == 20 {
					steps[0], steps[1] = steps[1], steps[0]
				}
				var wg sync.WaitGroup
				for _, step := range steps {
					wg.Go(func() {
						if err := step(); err != nil {
							t.Error(err)
						}
					})
					synctest.Wait()
				}
				if began := time.Now(); slow == 5 && (!f.append(2, 0, 0, 0, nil) || time.Since(began) > 0) {
					t.Error("a heartbeat waits for the follower's own snapshot")
				}
				wg.Wait()
				if got := r.Stats()["last_snapshot_index"]; got != "20" {
					t.Errorf("Raft remembers the snapshot of entry %s", got)
				}
				f.applied(20)
			})
		})
	}
}

// slowAppends takes a moment for each append.
type slowAppends struct{ store.Store }

func (s slowAppends) StoreLogs(logs []*raft.Log) error {
	time.Sleep(100 * time.Millisecond)
	return s.Store.StoreLogs(logs)
}

// Hazard 34. The leader has given up on a request, which still brings the snapshot's entries.
func TestSnapshotBehindASlowRequest(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		f := newFollower(t, slowAppends{store.Memory()})
		f.start()
		defer f.stop()
		larger := &raft.Log{Index: 6, Term: 2, Type: raft.LogConfiguration}
		larger.Data = raft.EncodeConfiguration(serversOf("a", "b", "c", "d"))
		stored := make(chan bool, 1)
		go func() { stored <- f.append(2, 1, 1, 2, append(numbered(2, 5, 2), larger)) }()
		synctest.Wait()
		mustDo(t, f.install(2, 5, 2))
		if servers := f.raft.Load().GetConfiguration().Configuration().Servers; !<-stored || len(servers) != 4 {
			t.Fatalf("the configuration is %v, want the four servers of entry 6", servers)
		}
	})
}

// Hazard 39. A snapshot can enlarge the configuration of a candidate, which has computed its
// majority already.
func TestSnapshotEndsACandidacy(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		f := newFollower(t, store.Memory())
		f.start()
		defer f.stop()
		r := f.raft.Load()
		for r.State() != raft.Candidate {
			time.Sleep(time.Minute)
		}
		mustDo(t, f.install(r.CurrentTerm(), 20, 1))
		if r.State() != raft.Follower {
			t.Errorf("the server is a %s after its leader's snapshot", r.State())
		}
	})
}
