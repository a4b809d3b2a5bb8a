package simulation_test

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/testkit/fixture"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// These tests continue longlocks_pages_test.go with the values of restored locks.

const (
	firstSecret  = "UXBKQ7M2ZJ5WNCY4RT6HLD3GVFAE5PSO"
	secondSecret = "K4TZN7QBW2YHDM6RXCJ3LV5EGUOFSAPI"
)

// withSecret is like withPages, for processes that share firstSecret.
func withSecret(t *testing.T, n int, f func(o persistent, store *pagedStore)) {
	t.Helper()
	world.Run(t, 1, func(w *world.World) {
		store := newPagedStore()
		for range n {
			setSecrets(persistent{World: w, store: store}.newProcess(), firstSecret)
		}
		f(startPersistent(w, n, store), store)
	})
}

func setSecrets(m *world.Member, secrets ...string) {
	m.Config.Insecure, m.Config.Secrets = false, secrets
}

// valueOf returns a value of 1 KiB that is particular to key.
func valueOf(key string) []byte {
	return []byte(strings.Repeat(key+" is being exported. ", 100)[:1024])
}

func (o persistent) lockWithValue(m *world.Member, key string, opts ...distlock.LockOption) *distlock.Lock {
	o.T.Helper()
	return o.lock(m, key, slices.Concat(opts, []distlock.LockOption{distlock.Value(valueOf(key))})...)
}

// wantValue checks that key has one holder, with the given value.
func (o persistent) wantValue(m *world.Member, key string, want []byte) {
	o.T.Helper()
	o.awaitGrants(m)
	holders, err := m.Cluster().Holders(o.Until(time.Second), key)
	if err != nil || len(holders) != 1 {
		o.Fatalf("an acknowledged grant is lost: Holders(%q) = %d holders, %v, want one", key, len(holders), err)
	}
	if got := holders[0].Value; !bytes.Equal(got, want) {
		o.Errorf("an acknowledged grant is lost in part: %q has the value %.40q, want %.40q", key, got, want)
	}
}

func TestVirtualARestoredLockKeepsItsValue(t *testing.T) {
	withSecret(t, 1, func(o persistent, _ *pagedStore) {
		m := o.all[0]
		const count = 60
		var calls sync.WaitGroup
		for i := range count {
			calls.Go(func() {
				time.Sleep(time.Duration(i) * time.Millisecond)
				o.lockWithValue(m, fmt.Sprint("order/", i), distlock.Detached(time.Hour), distlock.Cooldown(time.Duration(i%2)*time.Hour))
			})
		}
		calls.Wait()
		for _, restart := range []func(){func() { o.crashAndRestart(m) }, func() { o.restartGracefully(m) }, func() { o.crashAndRestart(m) }} {
			restart()
			for i := range count {
				key := fmt.Sprint("order/", i)
				o.wantValue(m, key, valueOf(key))
			}
		}
	})
}

func TestVirtualALockThatIsStoredBeforeItIsDetachedGetsItsValue(t *testing.T) {
	withSecret(t, 3, func(o persistent, _ *pagedStore) {
		o.Net.SetDelays(100*time.Millisecond, 0)
		o.lockWithValue(o.all[1], "k", distlock.Detached(time.Hour), distlock.Cooldown(time.Hour))
		o.Net.SetDelays(time.Millisecond, 0)
		o.crashAndRestart(o.all...)
		o.wantValue(o.all[0], "k", valueOf("k"))
	})
}

// Until it is detached, this lock lasts for a SessionTTL and its cooldown, so it is stored.
func TestVirtualALockThatBecomesShortWhenItIsDetachedKeepsItsValue(t *testing.T) {
	extend := func(o persistent, l *distlock.Lock) { o.Succeeds(l.Extend(o.Until(world.AMoment), time.Hour)) }
	for name, then := range map[string]func(persistent, *distlock.Lock){
		"an extension": extend,
		"a new leader and an extension": func(o persistent, l *distlock.Lock) {
			time.Sleep(time.Second) // only a voter that has caught up can win
			o.changeLeader()
			extend(o, l)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withSecret(t, 3, func(o persistent, _ *pagedStore) {
				const expiry = 8 * time.Second
				o.Net.SetDelays(100*time.Millisecond, 0)
				l := o.lockWithValue(o.all[2], "k", distlock.Detached(expiry), distlock.Cooldown(wire.ShortLimit-expiry))
				o.Net.SetDelays(time.Millisecond, 0)
				then(o, l)
				o.crashAndRestart(o.all...)
				o.wantValue(o.all[0], "k", valueOf("k"))
			})
		})
	}
}

func TestVirtualASurvivorReportsAValue(t *testing.T) {
	for name, survivor := range map[string]func(o persistent) (holder *world.Member, crashed []*world.Member){
		"a voter":    func(o persistent) (*world.Member, []*world.Member) { return o.all[0], o.all[:2] },
		"the holder": func(o persistent) (*world.Member, []*world.Member) { return o.newClient(), o.all },
	} {
		t.Run(name, func(t *testing.T) {
			withPages(t, 3, func(o persistent, store *pagedStore) {
				holder, crashed := survivor(o)
				o.lockWithValue(holder, "k", distlock.Detached(time.Hour))
				store.Delete(fixture.DefaultGroup)
				o.crashAndRestart(crashed...)
				o.wantValue(o.all[0], "k", valueOf("k"))
			})
		})
	}
}

func TestVirtualTheWitnessNeverSeesAValue(t *testing.T) {
	for name, run := range map[string]func(*testing.T, int, func(persistent, *pagedStore)){"a secret": withSecret, "no secret": withPages} {
		t.Run(name, func(t *testing.T) {
			run(t, 1, func(o persistent, store *pagedStore) {
				for i := range 20 {
					o.Succeeds(o.lockWithValue(o.all[0], fmt.Sprint("order/", i), distlock.Detached(time.Hour)).Extend(o.Until(time.Second), 2*time.Hour))
				}
				o.Succeeds(o.all[0].Leave(o.Until(time.Minute)))
				var stored []byte
				for _, name := range []string{fixture.DefaultGroup, "distlock.locks-1"} {
					data, _, err := store.Load(o.T.Context(), name)
					o.Succeeds(err)
					for field := range strings.SplitSeq(string(data), `"`) {
						decoded, _ := base64.StdEncoding.DecodeString(field)
						stored = append(stored, decoded...)
					}
				}
				if !bytes.Contains(stored, []byte("order/0")) || bytes.Contains(stored, []byte("exported")) {
					o.Errorf("the witness has %.300q, want the keys and no value", stored)
				}
			})
		})
	}
}

func TestVirtualValuesFollowARotationOfTheSecret(t *testing.T) {
	for name, c := range map[string]struct {
		steps [][]string
		want  []byte
	}{
		"a rotation":     {[][]string{{firstSecret, secondSecret}, {secondSecret, firstSecret}, {secondSecret}}, valueOf("k")},
		"another secret": {[][]string{{secondSecret}}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			withSecret(t, 1, func(o persistent, _ *pagedStore) {
				m := o.all[0]
				o.lockWithValue(m, "k", distlock.Detached(time.Hour))
				for _, secrets := range c.steps {
					setSecrets(m, secrets...)
					o.restartGracefully(m)
					o.wantValue(m, "k", c.want)
				}
			})
		})
	}
}

func TestVirtualOnlyARestoredValueRaisesTheLogFormat(t *testing.T) {
	withSecret(t, 1, func(o persistent, _ *pagedStore) {
		m := o.all[0]
		wantFormat := func(want uint64) {
			o.awaitGrants(m)
			if got := m.Node().Term().Format(); got != want {
				o.Errorf("the log has format %d, want %d", got, want)
			}
		}
		o.lock(m, "plain", distlock.Detached(time.Hour))
		o.lockWithValue(m, "cools", distlock.Cooldown(time.Hour))
		o.crashAndRestart(m)
		o.lockWithValue(m, "k", distlock.Detached(time.Hour))
		wantFormat(wire.MinFormat)
		o.crashAndRestart(m)
		wantFormat(raftfsm.ValueVersion)
	})
}

func TestVirtualValuesThatFillTheWitnessCostNoHeldLock(t *testing.T) {
	withSecret(t, 3, func(o persistent, store *pagedStore) {
		store.allow(2)
		var locks []*distlock.Lock
		for len(locks) < severalPages {
			key := fmt.Sprint("order/", len(locks))
			l, err := o.all[2].Cluster().Lock(o.Until(time.Second), key, distlock.Detached(time.Hour), distlock.Value(valueOf(key)))
			if errors.Is(err, distlock.ErrLimit) {
				break
			}
			o.Succeeds(err)
			locks = append(locks, l)
		}
		if len(locks) < 20 || len(locks) > 25 {
			o.Fatalf("%d locks fit, want ten in each page, and a few in the record", len(locks))
		}
		o.changeLeader()
		for _, l := range locks {
			o.Succeeds(l.Extend(o.Until(world.AMoment), 2*time.Hour))
		}
		o.crashAndRestart(o.all...)
		for _, l := range locks {
			o.wantValue(o.all[0], l.Key(), valueOf(l.Key()))
		}
	})
}
