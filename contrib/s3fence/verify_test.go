package s3fence

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
)

// twoSteps returns a store that tests the condition of some writes, and stores them a moment later.
func twoSteps(isSlow func(etag string) bool) Bucket {
	b := newBucket()
	return intercepted{b, func(body []byte, etag string) error {
		if !isSlow(etag) {
			return b.Put(context.Background(), "k", body, etag)
		}
		if _, current, _ := b.Get(context.Background(), "k"); current != etag {
			return ErrChanged
		}
		time.Sleep(time.Millisecond)
		b.mu.Lock()
		defer b.mu.Unlock()
		b.objects["k"] = string(body)
		return nil
	}}
}

func TestVerifyRefusesConditionsThatAreNotAtomic(t *testing.T) {
	var writes atomic.Int32
	for name, isSlow := range map[string]func(string) bool{
		"creations":    func(etag string) bool { return etag == "" },
		"replacements": func(etag string) bool { return etag != "" },
		"later writes": func(string) bool { return writes.Add(1) > 50 },
	} {
		synctest.Test(t, func(t *testing.T) {
			err := Verify(t.Context(), twoSteps(isSlow), "k")
			if !errors.Is(err, distlock.ErrInvalid) || !strings.Contains(err.Error(), "atomically") {
				t.Errorf("%s: Verify() = %v, want ErrInvalid containing %q", name, err, "atomically")
			}
		})
	}
}

func TestManyProcessesVerifyAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBucket()
		distant := intercepted{b, func(body []byte, etag string) error {
			time.Sleep(20 * time.Millisecond)
			return b.Put(t.Context(), "k", body, etag)
		}}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var processes sync.WaitGroup
		for range 100 {
			processes.Go(func() {
				if err := Verify(ctx, distant, "k"); err != nil {
					t.Error(err)
				}
			})
		}
		processes.Wait()
	})
}

func TestVerifyRacesLessOnASlowStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBucket()
		began := time.Now()
		err := Verify(t.Context(), intercepted{b, func(body []byte, etag string) error {
			time.Sleep(time.Second)
			return b.Put(t.Context(), "k", body, etag)
		}}, "k")
		if took := time.Since(began); err != nil || took > 10*time.Second {
			t.Errorf("%v after %v", err, took)
		}
	})
}

func TestVerifyTellsARateLimitFromAnOutage(t *testing.T) {
	refused := errors.New("429 Too Many Requests")
	for allowed, want := range map[int32]error{0: refused, 20: nil} {
		b := newBucket()
		var writes atomic.Int32
		limited := intercepted{b, func(body []byte, etag string) error {
			if writes.Add(1) > allowed {
				return refused
			}
			return b.Put(t.Context(), "k", body, etag)
		}}
		if err := Verify(t.Context(), limited, "k"); err != want {
			t.Errorf("with %d allowed writes: %v; want %v", allowed, err, want)
		}
	}
}
