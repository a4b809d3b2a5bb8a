// Package holders checks a history for mutual exclusion violations.
package holders

import (
	"errors"
	"fmt"
	"time"
)

// ErrTwo matches each error of Check.
var ErrTwo = errors.New("two holders, or a fence that did not rise")

// Report says that a pod held a key at one moment.
type Report struct {
	At    time.Time
	Pod   string
	Key   string
	Fence uint64
}

func (r Report) String() string {
	return fmt.Sprintf("%s %s key=%q fence=%d", r.At.Format("15:04:05.000000"), r.Pod, r.Key, r.Fence)
}

// Check returns an error if a key has had two holders, or a fence that did not rise. Both look
// alike: a holder reports at the beginning and at the end of its work, so of two that overlap, the
// one with the smaller fence reports after the other. The earliest report must come first.
func Check(history []Report) error {
	latest := map[string]Report{}
	for _, r := range history {
		before := latest[r.Key]
		sameGrant := r.Fence == before.Fence && r.Pod == before.Pod
		if !sameGrant && r.Fence <= before.Fence {
			return fmt.Errorf("%w:\n%v\n%v", ErrTwo, before, r)
		}
		latest[r.Key] = r
	}
	return nil
}
