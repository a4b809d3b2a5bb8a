package gossip

import (
	"bytes"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock/internal/gossip/filter"
)

// A process with a wrong setting is logged once a minute. Anyone can forge the source address of a
// packet, so noise that begins later must not take the place of that line.
func TestLaterNoiseDoesNotSilenceARejectedPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const minutes = 5
		var log bytes.Buffer
		tr := &transport{log: slog.New(slog.NewTextHandler(&log, nil))}
		peer := &net.UDPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 7950}
		for range minutes * 60 {
			tr.reject("packet", peer, &filter.Rejection{Reason: filter.OtherGroup})
			time.Sleep(time.Second)
			for i := range 100 {
				forged := &net.UDPAddr{IP: net.IPv4(198, 51, 100, byte(i)), Port: 1}
				tr.reject("packet", forged, &filter.Rejection{Reason: filter.Malformed})
			}
		}
		if got := strings.Count(log.String(), "addr="+peer.String()); got != minutes {
			t.Errorf("the peer has %d lines in %d minutes, want one a minute", got, minutes)
		}
	})
}
