package distlock

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// All voters and standbys of a durable cluster lose their directories, and all processes restart. The client that has its directory still does not
// know who voted. It says what to do, and the file "reform" without names repairs the cluster: nobody is missing.
func TestVirtualReformWithoutAnyVoter(t *testing.T) {
	virtual(t, 3, func(w *world) {
		w.add(6, onDisk)
		w.startVoters(3)
		w.haveRoles(time.Minute, 3, 2, 1)
		client := w.withRole(Client)[0]
		time.Sleep(10 * time.Second)
		for _, m := range w.members {
			m.crash()
		}
		for _, m := range w.members {
			if m != client {
				onDisk(m)
			}
			m.cfg.JoinTimeout = time.Hour
			m.begin()
		}
		wait := time.Duration(w.rng.IntN(60)) * time.Second
		time.Sleep(wait)
		if wait > stillJoining && !strings.Contains(w.logs.String(), "file named reform") {
			w.errorf("the log does not say what to do")
		}
		if err := os.WriteFile(filepath.Join(client.cfg.DataDir, "reform"), nil, 0o600); err != nil {
			w.fatalf("%v", err)
		}
		for began := time.Now(); len(w.running()) < 6 && time.Since(began) < time.Minute; {
			time.Sleep(100 * time.Millisecond)
		}
		if n := len(w.running()); n != 6 {
			w.fatalf("%d of 6 processes have joined a minute after the file \"reform\"", n)
		}
	})
}
