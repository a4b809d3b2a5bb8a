package replica

import (
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/raftstore"
	"github.com/godistlock/distlock/internal/test/virtualtime"
	"github.com/hashicorp/raft"
)

// stubFollower answers each request after roundTrip, and records when it got the last heartbeat.
type stubFollower struct {
	raftstore.Transport
	roundTrip time.Duration
	rejects   bool
	heartbeat time.Time
}

func (f *stubFollower) AppendEntries(_ raft.ServerID, _ raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if req.PrevLogEntry == 0 {
		f.heartbeat = time.Now()
	}
	time.Sleep(f.roundTrip)
	resp.Success = !f.rejects
	return nil
}

func TestEmptyAppendReplacesHeartbeat(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		follower stubFollower
		again    bool // a second empty append follows after commitTimeout
		deposed  bool
		want     time.Duration // from the first append to the heartbeat
	}{
		"one append":       {follower: stubFollower{roundTrip: ms}, want: 60 * ms},
		"two appends":      {again: true, want: commitTimeout + 60*ms},
		"distant follower": {follower: stubFollower{roundTrip: 80 * ms}, want: 80 * ms},
		"rejected append":  {follower: stubFollower{rejects: true}},
		"deposed leader":   {deposed: true},
	} {
		t.Run(name, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				tr := newTransport(&c.follower, func(raft.ServerID, uint64) bool { return !c.deposed })
				send := func(index uint64) error {
					req := &raft.AppendEntriesRequest{Term: 1, PrevLogEntry: index, LeaderCommitIndex: index}
					return tr.AppendEntries("f", "f", req, &raft.AppendEntriesResponse{})
				}
				began := time.Now()
				send(7)
				if c.again {
					time.AfterFunc(commitTimeout, func() { send(7) })
				}
				err := send(0)
				if c.deposed {
					if err == nil || !c.follower.heartbeat.IsZero() {
						t.Errorf("a former leader has sent a heartbeat (error %v)", err)
					}
				} else if got := c.follower.heartbeat.Sub(began); err != nil || got != c.want {
					t.Errorf("heartbeat after %s (error %v), want %s", got, err, c.want)
				}
			})
		})
	}
}
