package jobs

import (
	"errors"
	"testing"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/session"
)

// The Runner has no cluster, so a refusal cannot have asked one.
func TestCallBeyondTheLimitIsRefusedAtOnce(t *testing.T) {
	r := &Runner{calls: MaxCalls - 1}
	last, err := r.begin("last", Cron, 0)
	if err != nil {
		t.Fatal(err)
	}
	for kind, err := range map[Kind]error{
		Singleton: r.Singleton(t.Context(), "k", session.Request{}, nil),
		Cron:      r.Cron(t.Context(), "k", session.Request{}, Schedule{}, nil),
		Shards:    r.Shards(t.Context(), "k", 1, session.Request{}, nil),
	} {
		if !errors.Is(err, base.ErrLimit) {
			t.Errorf("%s: got %v, want ErrLimit", kind, err)
		}
	}
	last.endCall()
	if _, err := r.begin("k", Cron, 0); err != nil {
		t.Errorf("after a call has ended: %v", err)
	}
}
