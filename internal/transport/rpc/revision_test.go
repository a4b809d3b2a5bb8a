package rpc

import (
	"context"
	"errors"
	"net"
	"testing"

	"github.com/godistlock/distlock/internal/sim/virtualtime"
	"github.com/godistlock/distlock/internal/wire"
)

// tellRevision replies with the revision of its caller, and fails calls of kind 0.
var tellRevision = handler{call: func(_ context.Context, c *Conn, kind uint8, _ []byte) ([]byte, error) {
	if kind == 0 {
		return nil, errors.New("not known")
	}
	return []byte{c.PeerRevision()}, nil
}}

// answerAsRevision0 answers each call on nc with its unchanged ID, until nc is closed.
func answerAsRevision0(nc net.Conn) {
	for r := newFrameReader(nc); ; {
		f, err := r.next()
		if err != nil {
			return
		}
		_, _ = nc.Write(appendFrame(nil, frame{typ: frameReply, id: f.id})) // fails with the next read
	}
}

func checkRevision(t *testing.T, when string, c *Conn, want uint8) {
	t.Helper()
	if got := c.PeerRevision(); got != want {
		t.Errorf("%s: revision %d, want %d", when, got, want)
	}
}

func TestBothEndsLearnTheRevision(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		near, _ := pair(t, nil, tellRevision, nil)
		checkRevision(t, "before a call", near, 0)
		if got, err := near.Call(t.Context(), 1, nil); err != nil || got[0] != wire.Revision {
			t.Errorf("the handler of the first call sees revision %v, %v", got, err)
		}
		checkRevision(t, "after a reply", near, wire.Revision)

		near, _ = pair(t, nil, tellRevision, nil)
		if _, err := near.Call(t.Context(), 0, nil); err == nil {
			t.Error("the call has not failed")
		}
		checkRevision(t, "after a failed call", near, wire.Revision)
	})
}

func TestCallerOfRevision0GetsItsOwnID(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		old, far := net.Pipe()
		defer New(far, tellRevision, nil).Close()
		if _, err := old.Write(appendFrame(nil, frame{typ: frameCall, id: 1, kind: 1})); err != nil {
			t.Fatal(err)
		}
		if f, err := newFrameReader(old).next(); err != nil || f.id != 1 || f.body[0] != 0 {
			t.Errorf("got %+v, %v; want ID 1 and revision 0", f, err)
		}
	})
}

func TestRevisionIsThatOfTheProcessBehindARelay(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		near, _, _, _ := spliced(t, nil, tellRevision)
		checkRevision(t, "after the reply of the relay", near, 0)
		if got, err := near.Call(t.Context(), 1, nil); err != nil || got[0] != wire.Revision {
			t.Errorf("the target sees revision %v, %v", got, err)
		}
		checkRevision(t, "after the reply of the target", near, wire.Revision)
	})
}

func TestRelayDoesNotAnnounceForATargetOfRevision0(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		onward, old := net.Pipe()
		go answerAsRevision0(old) // ends with the splice
		relay := &splicer{far: func() net.Conn { return onward }, joined: make(chan *Conn, 1)}
		near, _ := pair(t, nil, relay, nil)
		for _, from := range []string{"relay", "target"} {
			if _, err := near.Call(t.Context(), wire.CallRelay, nil); err != nil {
				t.Fatal(err)
			}
			checkRevision(t, "after the reply of the "+from, near, 0)
		}
		(<-relay.joined).Close()
	})
}

func TestOnlyProbesAcceptAnOldPeersReply(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		near, old := net.Pipe()
		go answerAsRevision0(old) // ends with the connection
		c := New(near, nil, nil)
		defer c.Close()
		for kind, wantErr := range map[uint8]bool{
			wire.CallLeader: true, wire.CallStartRaft: true, wire.CallBootstrap: true,
			wire.CallFindLeader: false, wire.CallTakeoverProbe: false, wire.CallSplitBrain: false,
		} {
			if _, err := c.Call(t.Context(), kind, nil); (err != nil) != wantErr {
				t.Errorf("Call(%d) = %v, want an error: %t", kind, err, wantErr)
			}
		}
	})
}
