package base

import "testing"

func TestCallsMergeIntoOneToken(t *testing.T) {
	ch := make(chan struct{}, 1)
	Wake(ch)
	Wake(ch)
	if len(ch) != 1 {
		t.Fatalf("the channel has %d tokens, want 1", len(ch))
	}
}

func TestUpDoesNotBlockWithoutAReceiver(*testing.T) {
	Wake(make(chan struct{}))
	Wake(nil)
}
