package mux

import (
	"fmt"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/sim/virtualtime"
)

func TestOldestRejectedHandshakeIsEvicted(t *testing.T) {
	for _, apart := range []time.Duration{0, time.Second} {
		virtualtime.Test(t, func(t *testing.T) {
			m, _, _ := start(t, nil)
			for i := range 2 * maxRejectedPeers {
				m.rejectedPeers.record(RejectedPeer{Addr: fmt.Sprintf("%03d", i)})
				time.Sleep(apart)
			}
			all := m.RejectedPeers()
			if len(all) != maxRejectedPeers {
				t.Fatalf("%d peers are remembered, want %d", len(all), maxRejectedPeers)
			}
			if want := fmt.Sprintf("%03d", maxRejectedPeers); apart > 0 && all[0].Addr != want {
				t.Errorf("the oldest peer is %s, want %s", all[0].Addr, want)
			}
		})
	}
}

// A sender of packets can pretend to be thousands of machines.
func TestRejectedGossipEvictsNothing(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		m, _, _ := start(t, nil)
		m.rejectedPeers.record(RejectedPeer{Addr: "10.9.9.9:1", Reason: "group"})
		m.RecordRejectedGossip("10.0.0.1:1", "secret", "its gossip is encrypted")
		for i := range 2 * maxRejectedPeers {
			time.Sleep(time.Second)
			m.RecordRejectedGossip(fmt.Sprintf("10.1.0.%d:1", i), "noise", "its gossip cannot be read")
		}
		m.RecordRejectedGossip("10.0.0.1:2", "secret", "its gossip is encrypted")
		all := m.RejectedPeers()
		want := RejectedPeer{Addr: "10.0.0.1:2", Reason: "secret", Text: "its gossip is encrypted", Incoming: true, Last: time.Now()}
		if len(all) != 1+maxRejectedPeers || all[0].Reason != "group" || all[1] != want {
			t.Errorf("rejected peers: %+v", all)
		}
		time.Sleep(rejectedPeerTTL)
		m.RecordRejectedGossip("10.2.0.1", "group", "its gossip is from another group")
		if all := m.RejectedPeers(); len(all) != 1 || all[0].Addr != "10.2.0.1" {
			t.Errorf("after the others have expired: %+v", all)
		}
	})
}
