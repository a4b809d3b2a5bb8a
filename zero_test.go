package distlock_test

import (
	"errors"
	"testing"

	"github.com/godistlock/distlock"
)

// Programs use a zero Cluster as a placeholder in their tests.
func TestZeroCluster(t *testing.T) {
	_ = map[distlock.Cluster]bool{} // doesn't compile unless Cluster is comparable
	c := new(distlock.Cluster)
	if done, err := c.Done(), c.Err(); done != nil || err != nil {
		t.Errorf("Done() = %v and Err() = %v, want nil and nil", done, err)
	}
	if err := c.ForceUnlock(t.Context(), ""); !errors.Is(err, distlock.ErrInvalid) {
		t.Errorf(`ForceUnlock("") = %v, want ErrInvalid`, err)
	}
}
