package grace

import (
	"testing"
	"time"

	"github.com/godistlock/distlock/tests/harness/wiretest"
)

func TestReplyCanGrow(t *testing.T) {
	now := time.Unix(1, 0)
	reply := Reply{Held: []OtherLocks{{From: "a", Until: now.Add(time.Second)}}, Unanswered: []string{"b"}, Waited: time.Second}
	wiretest.CheckGrows(t, reply.Encode(now), "ll", func(p []byte) (Reply, error) { return DecodeReply(p, now) })
}
