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

// A process with a wrong setting is logged with backoff. Anyone can forge the source address of a
// packet, so noise that begins later must not take the place of that line.
func TestLaterNoiseDoesNotSilenceARejectedPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const minutes, want = 20, 6 // lines after 0, 0.5, 1.5, 3.5, 7.5 and 15.5 minutes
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
		if got := strings.Count(log.String(), "addr="+peer.String()); got != want {
			t.Errorf("the peer has %d lines in %d minutes, want %d", got, minutes, want)
		}
	})
}
