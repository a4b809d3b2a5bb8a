package cluster_test

import (
	"bytes"
	"context"
	"errors"
	"os"
	"testing"
	"time"

	"github.com/godistlock/distlock"
)

func init() { children["job panic"] = jobPanicChild }

const (
	jobMethodEnv = "DISTLOCK_TEST_JOB_METHOD"
	jobPeerEnv   = "DISTLOCK_TEST_JOB_PEER"
	jobBindEnv   = "DISTLOCK_TEST_JOB_BIND"

	jobSessionTTL = 4 * time.Second
)

// jobPanicChild joins a cluster and runs a job that panics. Both methods lock the key "job/0".
func jobPanicChild() error {
	c, err := distlock.Join(distlock.Config{
		Name: "faulty", Bind: os.Getenv(jobBindEnv), Peers: []string{os.Getenv(jobPeerEnv)},
		NoVote: true, SessionTTL: jobSessionTTL,
	})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	if os.Getenv(jobMethodEnv) == "RunShards" {
		return c.RunShards(ctx, "job", 1, func(context.Context, int) error { panic("faulty job") })
	}
	return c.RunSingleton(ctx, "job/0", func(context.Context) error { panic("faulty job") })
}

func TestJobPanicEndsOneProcessAndKeepsKeyLocked(t *testing.T) {
	for _, method := range []string{"RunSingleton", "RunShards"} {
		t.Run(method, func(t *testing.T) {
			ms := newMembers(t, 1, func(_ int, c *distlock.Config) { c.SessionTTL = jobSessionTTL })
			ctx := testContext(t, time.Minute)
			cmd := child(t, "job panic", jobMethodEnv+"="+method, jobPeerEnv+"="+ms.configs[0].Bind, jobBindEnv+"="+freePorts(t, 1)[0])
			if out, err := cmd.CombinedOutput(); err == nil || !bytes.Contains(out, []byte("panic: faulty job")) {
				t.Fatalf("the process ended with %v, want a panic:\n%s", err, out)
			}
			c := ms.all[0]
			if h, err := c.Holders(ctx, "job/0"); err != nil || len(h) != 1 || h[0].Member != "faulty" {
				t.Errorf("Holders returned %+v, %v; want the crashed process", h, err)
			}
			untilRun, ran := context.WithCancel(ctx)
			defer ran()
			err := c.RunSingleton(untilRun, "job/0", func(context.Context) error {
				ran()
				return nil
			})
			if err = errors.Join(err, ctx.Err()); err != nil {
				t.Errorf("the surviving process did not take over: %v", err)
			}
		})
	}
}
