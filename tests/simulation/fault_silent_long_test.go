//go:build long

package simulation_test

import (
	"fmt"
	"testing"
	"time"
)

// A durable cluster resumes after the machines of all its clients have gone off.
func TestLongManySilentAddressesDoNotDelayAResumedCluster(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(3, restarts, onDisk, skipFirstGrace, defaultSessionTTL)
		listed := discover(w.members)
		w.startVoters(3)
		first, addrs := w.clusterID(), addressesOf(w.members)
		for _, m := range w.members {
			m.crash()
		}
		const off = "10.0.9.9"
		w.net.Host(off)
		w.net.Isolate(off)
		for i := range 1500 {
			addrs = append(addrs, fmt.Sprint(off, ":", 10000+i))
		}
		listed.addrs.Store(&addrs)
		startAll(w.members)
		w.awaitCluster(8*time.Second, first)
	})
}
