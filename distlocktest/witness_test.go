package distlocktest_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
)

// A short outage of the witness does not stop lock calls.
func ExampleNewWitness() {
	ctx := context.Background()
	witness := distlocktest.NewWitness()
	cluster, err := distlock.Join(distlock.Config{Group: "distlock", Bind: "127.0.0.1:0", Insecure: true, Witness: witness})
	if err != nil {
		panic(err)
	}
	defer cluster.Close()

	witness.Fail()
	defer witness.Heal()
	lock, err := cluster.Lock(ctx, "sku-42")
	if err != nil {
		panic(err)
	}
	fmt.Println(lock.Key(), lock.Unlock(ctx))
	// Output: sku-42 <nil>
}

// After an error of Swap, only a Load shows whether the record was stored.
func ExampleWitness_LoseReplies() {
	ctx := context.Background()
	witness := distlocktest.NewWitness()
	witness.LoseReplies()
	_, _, err := witness.Swap(ctx, "orders", "", []byte(`{"beat":1}`))
	fmt.Println(err)

	record, _, _ := witness.Load(ctx, "orders")
	fmt.Println(string(record))
	// Output:
	// distlocktest: the reply of the witness was lost
	// {"beat":1}
}

func wantRecord(t *testing.T, w *distlocktest.Witness, want string) (version string) {
	t.Helper()
	record, version, err := w.Load(t.Context(), "g")
	if string(record) != want || err != nil {
		t.Fatalf("Load = %q, %v; want %q", record, err, want)
	}
	return version
}

func TestWitnessKeepsTheContract(t *testing.T) {
	distlocktest.CheckWitness(t, distlocktest.NewWitness())
}

func TestFailingWitnessStoresNothing(t *testing.T) {
	w := distlocktest.NewWitness()
	w.Fail()
	_, _, loadErr := w.Load(t.Context(), "g")
	_, swapped, swapErr := w.Swap(t.Context(), "g", "", []byte("a"))
	if loadErr == nil || swapErr == nil || swapped || w.Calls() != 2 {
		t.Fatalf("Load: %v; Swap: %v, %v; %d calls", loadErr, swapped, swapErr, w.Calls())
	}
	w.Heal()
	wantRecord(t, w, "")
}

func TestWitnessThatLosesRepliesStillCompares(t *testing.T) {
	w := distlocktest.NewWitness()
	w.LoseReplies()
	for _, record := range []string{"first", "second"} {
		if next, swapped, err := w.Swap(t.Context(), "g", "", []byte(record)); next != "" || swapped || err == nil {
			t.Fatalf("Swap = %q, %v, %v; want only an error", next, swapped, err)
		}
	}
	version := wantRecord(t, w, "first")
	w.Heal()
	_, _, err := w.Swap(t.Context(), "g", version, []byte("third"))
	wantErr(t, err, nil)
	wantRecord(t, w, "third")
}

func TestHangingWitnessWaitsForTheContextOrAnotherFault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := distlocktest.NewWitness()
		w.Hang()
		_, _, err := w.Load(within(t, time.Hour), "g")
		wantErr(t, err, context.DeadlineExceeded)
		_, _, err = w.Swap(within(t, time.Hour), "g", "", []byte("late"))
		wantErr(t, err, context.DeadlineExceeded)

		for _, c := range []struct {
			end   func()
			fails bool
		}{{w.Fail, true}, {w.Heal, false}} {
			w.Hang()
			calls := w.Calls()
			errs := make(chan error, 2)
			for range cap(errs) {
				go func() { // ends with the fault
					_, _, err := w.Swap(t.Context(), "g", "", []byte("healed"))
					errs <- err
				}()
			}
			synctest.Wait()
			w.Hang() // a second time changes nothing
			synctest.Wait()
			if len(errs) > 0 || w.Calls() != calls+cap(errs) {
				t.Fatalf("%d of %d calls have returned", len(errs), w.Calls()-calls)
			}
			c.end()
			for range cap(errs) {
				if err := <-errs; (err != nil) != c.fails {
					t.Fatalf("Swap: %v; want an error: %v", err, c.fails)
				}
			}
		}
		wantRecord(t, w, "healed")
	})
}

func TestWitnessCopiesRecords(t *testing.T) {
	w := distlocktest.NewWitness()
	record := []byte("a")
	_, _, err := w.Swap(t.Context(), "g", "", record)
	wantErr(t, err, nil)
	loaded, _, err := w.Load(t.Context(), "g")
	wantErr(t, err, nil)
	record[0], loaded[0] = 'b', 'c'
	wantRecord(t, w, "a")
}
