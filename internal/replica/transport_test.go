package replica

import "testing"

// Another leader may have truncated a follower's log, so a match counts only in its own term.
func TestMatchedIndexBelongsToOneTerm(t *testing.T) {
	const id = "follower"
	trans := newTransport(nil, nil)
	for _, c := range []struct {
		name          string
		term, matched uint64 // the answer
		asks, want    uint64 // the leader's term, and the index that it gets
	}{
		{"an answer to entries", 1, 100, 1, 100},
		{"a heartbeat", 1, 0, 1, 100},
		{"no answer in the next term yet", 1, 0, 2, 0},
		{"a heartbeat of the next term", 2, 0, 2, 0},
		{"a late answer of the first term", 1, 110, 2, 0},
		{"an answer to entries of the next term", 2, 90, 2, 90},
	} {
		trans.recordResponse(id, c.term, c.matched)
		if _, got := trans.contactWith(id, c.asks); got != c.want {
			t.Errorf("%s: the log matches up to %d, want %d", c.name, got, c.want)
		}
	}
}
