package mutex

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
)

const expiry = 3 * time.Minute

// A failure happens while the holder is in its critical section, which never ends.
type failure struct {
	name   string
	inject func(*service)
}

var failures = []failure{
	{name: "short pause", inject: func(s *service) { s.pause(14 * time.Second) }},
	{name: "long pause", inject: func(s *service) { s.pause(time.Minute) }},
	{name: "short partition", inject: func(s *service) { s.partition(14 * time.Second) }},
	{name: "long partition", inject: func(s *service) { s.partition(time.Minute) }},
	{name: "witness outage", inject: func(s *service) {
		s.witness.Fail()
		time.Sleep(30 * time.Second)
		s.witness.Heal()
	}},
	{name: "leader crash", inject: func(s *service) { s.contend(s.Start(s.Leader())) }},
	{name: "rollout", inject: (*service).rollOut},
	{name: "Leave times out", inject: (*service).restartAfterLeaveTimesOut},
	{name: "all replicas crash", inject: (*service).crashAll},
}

func TestNoOverlapBeforeExpiry(t *testing.T) {
	for _, f := range failures {
		for _, storage := range []string{"memory", "disk"} {
			for replicas := 1; replicas <= 3; replicas++ {
				t.Run(fmt.Sprintf("%s/%s/%d", f.name, storage, replicas), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						after := newService(t, replicas, storage == "disk").timeToNextHolder(f)
						if after < expiry {
							t.Errorf("the next holder came after %v, want at least %v", after, expiry)
						}
					})
				})
			}
		}
	}
}

// service is a set of replicas with a witness, all of which want the same key.
type service struct {
	*distlocktest.Cluster
	t        *testing.T
	replicas int
	onDisk   bool
	dir      string
	witness  *distlocktest.Witness
	holder   int
	acquired chan time.Time // when the first contender acquired the key
}

func newService(t *testing.T, replicas int, onDisk bool) *service {
	s := &service{
		t: t, replicas: replicas, onDisk: onDisk, dir: t.TempDir(),
		witness: distlocktest.NewWitness(), acquired: make(chan time.Time, 1),
	}
	s.Cluster = distlocktest.New(t, replicas, func(_ int, cfg *distlock.Config) { s.configure(cfg) })
	s.holder = (s.Leader() + 1) % replicas
	return s
}

func (s *service) configure(cfg *distlock.Config) {
	cfg.Witness = s.witness
	cfg.Expect = 0
	cfg.NoVote = false
	if s.onDisk {
		cfg.DataDir = s.dir + "/" + cfg.Name
	}
}

// timeToNextHolder locks the key, injects f, and returns how long the key stayed locked.
func (s *service) timeToNextHolder(f failure) time.Duration {
	began := time.Now()
	wantErr(s.t, New(s.Member(s.holder), "k", expiry, time.Second).Lock(s.t.Context()), nil)
	for i := range s.replicas {
		s.contend(s.Member(i))
	}
	f.inject(s)
	select {
	case at := <-s.acquired:
		return at.Sub(began)
	case <-time.After(expiry + time.Minute):
		s.t.Fatal("the key is still locked, want it freed at its expiry")
		return 0
	}
}

// contend waits for the key in the background, until the process stops.
func (s *service) contend(process *distlock.Cluster) {
	go func() {
		if New(process, "k", time.Hour, time.Hour).Lock(s.t.Context()) != nil {
			return
		}
		select {
		case s.acquired <- time.Now():
		default:
		}
	}()
}

func (s *service) pause(d time.Duration) {
	s.Pause(s.holder)
	time.Sleep(d)
	s.Resume(s.holder)
}

func (s *service) partition(d time.Duration) {
	s.Cut(s.holder)
	time.Sleep(d)
	s.Heal()
}

// rollOut replaces every replica, starting each new one before it stops an old one.
func (s *service) rollOut() {
	for i := range s.replicas {
		cfg := s.Config(fmt.Sprint("new", i))
		s.configure(&cfg)
		next, err := distlock.Join(cfg)
		wantErr(s.t, err, nil)
		s.contend(next)
		wantErr(s.t, s.leave(i), nil)
	}
}

// restartAfterLeaveTimesOut holds an ordinary lock too, because Leave only waits for those.
func (s *service) restartAfterLeaveTimesOut() {
	stuck, err := s.Member(s.holder).Lock(s.t.Context(), "stuck")
	wantErr(s.t, err, nil)
	defer stuck.Unlock(s.t.Context())
	wantErr(s.t, s.leave(s.holder), context.DeadlineExceeded)
	s.contend(s.Start(s.holder))
}

func (s *service) leave(i int) error {
	ctx, cancel := context.WithTimeout(s.t.Context(), 10*time.Second)
	defer cancel()
	return s.Member(i).Leave(ctx)
}

func (s *service) crashAll() {
	for i := range s.replicas {
		s.Kill(i)
	}
	var restarts sync.WaitGroup
	for i := range s.replicas {
		restarts.Go(func() { s.contend(s.Start(i)) })
	}
	restarts.Wait()
}
