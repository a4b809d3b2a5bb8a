package gossip

import (
	"bytes"
	"fmt"
	"log/slog"
	"net"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/godistlock/distlock/internal/gossip/filter"
	"github.com/godistlock/distlock/internal/sim/virtualtime"
)

// key returns a key that consists of the byte c.
func key(c byte) []byte { return bytes.Repeat([]byte{c}, KeySize) }

// newKeyed returns a world in which process i has keys[i], and the log of each process.
func newKeyed(t *testing.T, keys ...[][]byte) (*world, []*bytes.Buffer) {
	w := newWorld(t, len(keys))
	logs := make([]*bytes.Buffer, len(keys))
	for i, k := range keys {
		logs[i] = new(bytes.Buffer)
		w.change = func(c *Config) {
			c.Keys = k
			c.Logger = slog.New(slog.NewTextHandler(logs[i], nil)) // the handler serializes writes
		}
		w.start(i, len(keys))
	}
	return w, logs
}

func TestVirtualKeysAreRolledOver(t *testing.T) {
	old, young := key('o'), key('n')
	for name, keys := range map[string][2][][]byte{
		"first both, the old one first": {{old}, {old, young}},
		"then the new one first":        {{old, young}, {young, old}},
		"then the new one only":         {{young, old}, {young}},
	} {
		t.Run(name, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				w, _ := newKeyed(t, keys[0], keys[1], keys[0])
				defer w.end()
				w.after(2*time.Second, states(3, nil), count(3)...)
				time.Sleep(time.Minute)
				w.after(0, states(3, nil), count(3)...)
				w.crash(2)
				if took := w.after(20*probeInterval, states(3, map[int]State{2: Failed}), 0, 1); took > 12*probeInterval {
					t.Errorf("found dead after %s", took)
				}
			})
		})
	}
}

// Processes without a common key do not list each other. Both log the reason, but not for every
// packet.
func TestVirtualPeersWithOtherSecretsAreRejected(t *testing.T) {
	for name, c := range map[string]struct {
		keys [2][][]byte
		why  [2]filter.Reason
	}{
		"another secret": {[2][][]byte{{key('a')}, {key('b')}}, [2]filter.Reason{filter.OtherSecret, filter.OtherSecret}},
		"none":           {[2][][]byte{{key('a')}, nil}, [2]filter.Reason{filter.OtherSecret, filter.NoLocalSecret}},
	} {
		t.Run(name, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				w, logs := newKeyed(t, c.keys[0], c.keys[1])
				defer w.end()
				w.expectRejected = true
				for range 200 { // ten packets a second, as if they listed each other
					for i := range 2 {
						p := w.procs[i]
						if err := p.ml.(*memberlist.Memberlist).SendBestEffort(&memberlist.Node{Name: "other", Addr: net.ParseIP(w.ip(1 - i)), Port: 7950}, []byte("x")); err != nil {
							t.Fatal(err)
						}
					}
					time.Sleep(100 * time.Millisecond)
				}
				for i := range 2 {
					w.after(0, fmt.Sprintf("p%d alive", i), i)
					all := w.procs[i].rejections()
					packet := rejectedInput{w.ip(1-i) + ":7950", "secret", "its gossip " + c.why[i].String()}
					stream := rejectedInput{w.ip(1 - i), packet.reason, packet.text}
					if !slices.Contains(all, packet) || !slices.Contains(all, stream) ||
						slices.ContainsFunc(all, func(x rejectedInput) bool { return x != packet && x != stream }) {
						t.Errorf("p%d has rejected %v; want only %v and %v", i, all, packet, stream)
					}
					if said := logs[i].String(); strings.Count(said, c.why[i].String()) != 1 || strings.Count(said, "\n") > 2 {
						t.Errorf("p%d says\n%s\nwant one line about that peer", i, said)
					}
				}
			})
		})
	}
}

// Close answers outstanding probes, so that no goroutine of memberlist outlives it.
func TestVirtualProbesEndWithClose(t *testing.T) {
	for name, keys := range map[string][][]byte{"plain": nil, "sealed": {key('a')}, "sealed, and another key": {key('a'), key('b')}} {
		t.Run(name, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				w, _ := newKeyed(t, keys, keys)
				defer w.end()
				w.after(2*time.Second, states(2, nil), 0, 1)
				w.net.Cut(w.ip(0), w.ip(1))
				for began := time.Now(); !strings.Contains(inBubble(), "probeNode"); time.Sleep(10 * time.Millisecond) {
					if time.Since(began) > time.Minute {
						t.Fatalf("no probe is outstanding; running:\n%s", inBubble())
					}
				}
				w.close(0)
				w.close(1)
				synctest.Wait()
				if left := inBubble(); strings.Contains(left, "memberlist") {
					t.Errorf("still running:\n%s", left)
				}
			})
		})
	}
}

// inBubble returns the stacks of the other goroutines in the caller's synctest bubble.
func inBubble() string {
	buf := make([]byte, 4<<20)
	stacks := strings.Split(string(buf[:runtime.Stack(buf, true)]), "\n\n")
	head, _, _ := strings.Cut(stacks[0], "\n") // the caller's stack is first
	_, bubble, _ := strings.Cut(head, "synctest bubble ")
	return strings.Join(slices.DeleteFunc(stacks[1:], func(s string) bool {
		head, _, _ := strings.Cut(s, "\n")
		return !strings.HasSuffix(head, "synctest bubble "+bubble)
	}), "\n\n")
}

// A sender of packets can pretend to be thousands of machines.
func TestRejectedPeersDoNotFloodTheLog(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		tr := &transport{log: slog.New(slog.NewTextHandler(&log, nil))}
		for minute := range 3 {
			log.Reset()
			for i := range 1000 {
				tr.reject("packet", &net.UDPAddr{IP: net.IPv4(10, 0, byte(i>>8), byte(i)), Port: i}, &filter.Rejection{Reason: filter.Malformed})
			}
			if n := strings.Count(log.String(), "\n"); n != 64 {
				t.Errorf("%d lines in minute %d, want 64", n, minute)
			}
			time.Sleep(time.Minute)
		}
	})
}
