//go:build slowbuild

package witness_test

import (
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/testkit/nodetest"
)

func TestAPageOfJobsWaitsForThePace(t *testing.T) {
	t.Parallel()
	nodetest.Virtual(t, func(t *testing.T) {
		n, term := newRecordStore().startAlone(t, "")
		awaitTermGrants(t, n, term)
		const ahead = 5 * time.Second
		n.Witness.SpendPace(ahead)
		began := time.Now()
		if err := n.Witness.WriteJobPage(term, []byte("jobs")); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began); took < ahead || took > ahead+time.Second {
			t.Errorf("the write took %v, want just over %v", took, ahead)
		}
	})
}
