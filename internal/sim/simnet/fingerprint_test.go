package simnet

import (
	"net"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/sim/virtualtime"
)

func TestFingerprintCoversEachWrite(t *testing.T) {
	type traffic struct {
		at             time.Duration
		to             string
		packet, stream string
	}
	fingerprint := func(x traffic) (sum uint64) {
		virtualtime.Test(t, func(t *testing.T) {
			n := New(1)
			host := n.Host("10.0.0.1")
			defer n.CloseHost("10.0.0.1")
			_, packets, err := host.Listen(":1")
			if err != nil {
				t.Fatal(err)
			}
			stream, err := host.Dial(t.Context(), "10.0.0.1:1")
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(x.at)
			packets.WriteTo([]byte(x.packet), &net.UDPAddr{IP: net.ParseIP(x.to), Port: 1})
			stream.Write([]byte(x.stream))
			sum = n.Fingerprint()
		})
		return sum
	}
	base := traffic{0, "10.0.0.2", "a", "b"}
	want := fingerprint(base)
	if fingerprint(base) != want {
		t.Error("the same traffic has two fingerprints")
	}
	for _, other := range []traffic{{1, "10.0.0.2", "a", "b"}, {0, "10.0.0.3", "a", "b"}, {0, "10.0.0.2", "x", "b"}, {0, "10.0.0.2", "a", "x"}} {
		if fingerprint(other) == want {
			t.Errorf("%v has the fingerprint of %v", other, base)
		}
	}
}
