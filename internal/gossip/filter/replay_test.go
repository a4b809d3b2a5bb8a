package filter

import (
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/sim/virtualtime"
	"github.com/godistlock/distlock/internal/wire"
)

func TestEachPacketCountsOnce(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		keys := mustCiphers(t, key('a'))
		a, b := newReplayDetector(wire.NewUUID(), keys), newReplayDetector(wire.NewUUID(), keys)
		takes := func(r *replayDetector, p []byte) bool {
			rest, s, ok := r.unstamp(p)
			if !ok || string(rest) != "news" || s.from != a.self {
				t.Fatalf("%q is from %s, and has a stamp: %v", rest, s.from, ok)
			}
			return r.tryAccept(s)
		}
		send := func() []byte { return a.stamp([]byte("news"), b.self) }
		want := func(what string, got, want bool) {
			t.Helper()
			if got != want {
				t.Errorf("%s: taken %v, want %v", what, got, want)
			}
		}
		first, second, third := send(), send(), send()
		want("the first packet", takes(b, first), true)
		want("the third packet", takes(b, third), true)
		want("the second packet after it", takes(b, second), true)
		for _, p := range [][]byte{first, second, third} {
			want("a copy", takes(b, p), false)
		}
		want("a copy for the next run of the receiver", takes(newReplayDetector(wire.NewUUID(), keys), first), false)

		lost := send()
		for range stampOrder {
			takes(b, send())
		}
		want("a packet that many have overtaken", takes(b, lost), false)

		lost = send()
		time.Sleep(maxLate + time.Second)
		want("a packet that was kept back", takes(b, lost), false)
		want("a packet after a silence", takes(b, send()), true)

		time.Sleep(time.Hour)
		a.start = a.start.Add(time.Hour) // the clock stood still
		want("a packet after a suspension", takes(b, send()), false)
		b.recordReply(a.self.String())
		want("a packet after an answer on a stream", takes(b, send()), true)
	})
}

func TestOnlyStampedPacketsCount(t *testing.T) {
	keys := mustCiphers(t, key('a'))
	peer := newReplayDetector(wire.NewUUID(), keys)
	f := Filter{label: "l", ciphers: keys, replays: newReplayDetector(wire.NewUUID(), keys)}
	body := labelled(t, keys.seal(nil, []byte{msgPing, 0x80}, []byte("l")))
	whole := peer.stamp(body[:len(body):len(body)], f.replays.self)
	if p, err := f.CheckPacket(whole, nil); err != nil || string(p) != string(labelled(t, []byte{msgPing, 0x80})) {
		t.Errorf("a stamped packet: %v", err)
	}
	other := labelled(t, keys.seal(nil, []byte{msgPing, 0x80}, []byte("l")))
	for name, p := range map[string][]byte{"without a stamp": body, "with the stamp of another": append(other, whole[len(body):]...)} {
		if _, err := f.CheckPacket(p, nil); err == nil {
			t.Errorf("a packet %s is taken", name)
		}
	}
}

func TestSendersAreBounded(t *testing.T) {
	r := newReplayDetector(wire.NewUUID(), nil)
	for i := range maxSenders + 10 {
		r.tryAccept(stamp{from: wire.NewUUID(), to: r.self, at: uint64(i + 1)})
	}
	if len(r.senders) != maxSenders {
		t.Errorf("%d senders are remembered, want %d", len(r.senders), maxSenders)
	}
}
