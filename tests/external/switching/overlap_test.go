package switching

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/sim/virtualtime"
	"github.com/godistlock/distlock/internal/testkit/rollout"
)

func singleton(ctx context.Context, p *rollout.Pod) { p.Cluster.RunSingleton(ctx, "mailer", p.Work) }

func addColor(f *rollout.Fleet) []*rollout.Pod {
	return []*rollout.Pod{f.Add(rollout.Dropped), f.Add(rollout.Dropped), f.Add(rollout.Dropped)}
}

func TestBlueGreenKeepsTheLocks(t *testing.T) {
	for _, stopped := range []string{"blue", "green"} {
		t.Run(stopped+" stops", func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				f := rollout.New(t, singleton)
				going, staying := addColor(f), addColor(f)
				if stopped == "green" {
					going, staying = staying, going
				}
				lock, err := staying[0].Cluster.Lock(t.Context(), "order")
				wantErr(t, err, nil)
				_, err = going[0].Cluster.TryLock(t.Context(), "order")
				wantErr(t, err, distlock.ErrHeld)
				f.Stop(going...)
				f.Holder()
				time.Sleep(time.Minute) // longer than a takeover
				wantErr(t, lock.Unlock(t.Context()), nil)
				wantErr(t, f.Finish(), nil)
			})
		})
	}
}

func TestGroupForEachColorStallsTheRollout(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		f := rollout.New(t, singleton)
		addColor(f)
		f.Group = "shop-green"
		green := f.Start(rollout.Dropped)
		time.Sleep(2 * time.Minute)
		if green.IsReady() {
			t.Error("green is ready, want it to wait while blue runs")
		}
		wantErr(t, f.Finish(), nil)
	})
}

// This test uses real sockets, because a simulated machine runs only one process.
func TestProcessesOverlapOnOneMachine(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	// The sessions outlast a stall of the machine.
	cfg := distlock.Config{
		Group: "shop", Bind: "127.0.0.1:0", Insecure: true, Expect: 1, Witness: distlocktest.NewWitness(), SessionTTL: time.Minute,
	}
	old := startAndAwait(ctx, t, cfg)
	for range 2 { // the second successor never meets the founder
		next := startAndAwait(ctx, t, cfg)
		lock, err := next.Lock(ctx, "order")
		wantErr(t, err, nil)
		_, err = old.TryLock(ctx, "order")
		wantErr(t, err, distlock.ErrHeld)
		wantErr(t, old.Leave(ctx), nil)
		wantErr(t, lock.Unlock(ctx), nil)
		old = next
	}
	cfg.Bind = old.Status().Addr
	if twin, err := distlock.Start(cfg); err == nil {
		twin.Close()
		t.Error("two processes share a port")
	}
}

// startAndAwait returns a new process when its startupz passes.
func startAndAwait(ctx context.Context, t *testing.T, cfg distlock.Config) *distlock.Cluster {
	cluster, err := distlock.Start(cfg)
	wantErr(t, err, nil)
	t.Cleanup(func() { cluster.Close() })
	for ; ; time.Sleep(20 * time.Millisecond) {
		reply := httptest.NewRecorder()
		cluster.Handler().ServeHTTP(reply, httptest.NewRequest(http.MethodGet, "/startupz", nil))
		if reply.Code == http.StatusOK {
			return cluster
		}
		if ctx.Err() != nil {
			t.Fatalf("/startupz: got %d %q, want 200", reply.Code, reply.Body)
		}
	}
}
