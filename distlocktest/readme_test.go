package distlocktest_test

import (
	"context"
	"errors"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
)

func TestLateWriteIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stock := t.Context(), distlock.NewGuard() // stands in for your database
		c := distlocktest.New(t, 3)
		first, _ := c.Member(0).Lock(ctx, "sku-42")
		c.Pause(0)                                   // like a long GC pause
		second, _ := c.Member(1).Lock(ctx, "sku-42") // waits seconds of virtual time
		stock.Admit(ctx, "sku-42", second.Fence())   // the new holder writes
		if err := stock.Admit(ctx, "sku-42", first.Fence()); !errors.Is(err, distlock.ErrStaleFence) {
			t.Fatal("stale token accepted")
		}
	})
}

func TestWorkStopsWhenTheLockIsLost(t *testing.T) {
	locker := distlocktest.NewLocker(t)
	err := locker.Do(t.Context(), "report", func(ctx context.Context, _ distlock.Fence) error {
		locker.Lose() // in your test, call this from a fake database
		<-ctx.Done()
		return ctx.Err()
	})
	if !errors.Is(err, distlock.ErrSessionLost) || len(locker.Held()) > 0 {
		t.Fatalf("got %v with %q held, want ErrSessionLost and no locks", err, locker.Held())
	}
}

func TestNoWorkIsSkippedInATakeover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		witness := distlocktest.NewWitness()
		c := distlocktest.New(t, 3, func(_ int, cfg *distlock.Config) { cfg.Witness = witness })
		c.Kill(0)
		c.Kill(1) // process 2 has no leader, takes over, and waits for the grace period
		for began, done := time.Now(), false; !done; time.Sleep(time.Second) {
			_, err := c.Member(2).TryLock(t.Context(), "import", distlock.Wait(time.Second)) // your code
			if errors.Is(err, distlock.ErrBusy) || time.Since(began) > time.Minute {
				t.Fatal("the import was skipped or never ran:", err)
			}
			done = err == nil
		}
	})
}

func TestReportRunsEachNight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ticks := distlocktest.New(t, 1), make(chan time.Time, 10)
		report := func(_ context.Context, tick time.Time) error { ticks <- tick; return nil }
		go c.Member(0).RunCron(t.Context(), "report", distlock.Daily(3, 0, time.UTC), report)
		c.Skip(24 * time.Hour)
		if len(ticks) != 1 {
			t.Fatalf("got %d runs in a day, want 1", len(ticks))
		}
	})
}

func TestDocumentsShowTheseTests(t *testing.T) {
	read := func(path string) string {
		text, err := os.ReadFile(path)
		wantErr(t, err, nil)
		return strings.ReplaceAll(string(text), "\r\n", "\n") // Git on Windows may write CRLF
	}
	blocks := regexp.MustCompile("(?s)```go\n(func Test.*?)```").FindAllStringSubmatch(read("../README.md")+read("../docs/testing.md"), -1)
	if len(blocks) < 2 {
		t.Errorf("only %d tests in the documents", len(blocks))
	}
	for _, block := range blocks {
		if code := block[1]; !strings.Contains(read("readme_test.go"), code) || strings.Count(code, "\n") > 15 {
			t.Errorf("this test is not in readme_test.go, or has more than 15 lines:\n%s", code)
		}
	}
}
