//go:build long && unix

package process

import (
	"net"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"
)

// A member that may open 1,024 files is dialed 2,000 times from outside. The web server in the same
// process answers all the time.
func TestWebServerOutlivesDialsFromOutside(t *testing.T) {
	parallelIfShort(t)
	f := newFleet(t, 1, false, sessionTTL)
	f.members[0].web = freeAddrs(t, 1)[0]
	f.environment = customLoopback{func(_ *member, cfg *config) { cfg.Secret, cfg.Files = floodSecret, 1024 }}
	f.start(f.members...)
	for i := range 2000 {
		d := net.Dialer{Timeout: waitTimeout}
		if runtime.GOOS == "linux" { // other systems have one loopback address
			d.LocalAddr = &net.TCPAddr{IP: net.IPv4(127, 0, 0, byte(2+i%200))}
		}
		c, err := d.DialContext(t.Context(), "tcp", f.members[0].addr)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		// Send the first byte of TLS, because Linux would keep a silent connection in the kernel. The
		// member may already have closed the connection.
		_, _ = c.Write([]byte{22})
		if i%100 != 99 {
			continue
		}
		if err := f.members[0].readyz(); err != nil {
			t.Fatalf("after %d dials: %v", i+1, err)
		}
	}
}

// takeAllFiles takes each descriptor that is free or becomes so, as a leaking application does.
func (p *process) takeAllFiles() {
	var files []*os.File
	for p.lifetime.Err() == nil {
		if f, err := os.Open(os.DevNull); err == nil {
			files = append(files, f)
		} else {
			nap(p.lifetime.Done(), 2*time.Millisecond)
		}
	}
	runtime.KeepAlive(files)
}

func TestLeaderWithoutDescriptorsKeepsItsLocks(t *testing.T) {
	for name, durable := range map[string]bool{"memory": false, "durable": true} {
		t.Run(name, func(t *testing.T) {
			parallelIfShort(t)
			f := newFleet(t, 3, durable, sessionTTL)
			f.environment = customLoopback{func(_ *member, cfg *config) { cfg.Files = 256 }}
			f.start(f.members...)
			f.voters(3)
			exhausted := f.leader()
			exhausted.must(command{Do: "lock", Key: "k"})
			exhausted.must(command{Do: "exhaust"})
			next := f.leader(f.others(exhausted)...)
			time.Sleep(sessionTTL)
			exhausted.must(command{Do: "unlock", Key: "k"})
			for _, m := range []*member{exhausted, next} {
				text := m.must(command{Do: "summary"}).Text
				if !strings.Contains(text, exhausted.name+" has run out of file descriptors") || strings.Contains(text, "Voters missing") {
					t.Errorf("%s says:\n%s", m.name, text)
				}
			}
		})
	}
}
