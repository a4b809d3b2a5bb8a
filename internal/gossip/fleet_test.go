package gossip

import (
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/sim/virtualtime"
	"github.com/godistlock/distlock/internal/wire"
)

const (
	fleetServers = 5 // three voters and two standbys
	minFleet     = 2 * (fleetServers + maxOthers)

	maxIdleBytes = 1000 // bytes per second and process in an idle fleet
	maxJoinBytes = 50e3 // bytes per process in the second in which all clients join

	// maxListed bounds the average length of a client's list. If all processes are seeds, clients that
	// join together list each other first.
	maxListed = 64
)

// The cost for a client does not grow with the fleet: it lists the voters, the standbys and a few
// clients. That also holds after a partition. Voters and standbys list every process.
func TestVirtualSmallFleet(t *testing.T) { testFleet(t, minFleet, 3) }

func testFleet(t *testing.T, n, seeds int) {
	virtualtime.Test(t, func(t *testing.T) {
		w := newWorld(t, n)
		defer w.end()
		f := &fleet{world: w, n: n, cluster: wire.NewUUID()}
		w.seeds = w.seeds[:seeds]
		f.start(0, fleetServers)
		time.Sleep(time.Second)
		f.spends("others join", maxJoinBytes, time.Second, func() { f.start(fleetServers, n) })
		f.knowEachOther("all have joined", 30*time.Second)
		if listed := f.listedByClients(); listed > min(maxListed, 0.75*float64(n)) {
			t.Errorf("clients list %.1f processes on average", listed)
		}
		time.Sleep(30 * time.Second)
		f.spends("idle", maxIdleBytes, 20*time.Second, nil)

		var half []string
		for i := 0; i < n; i += 2 {
			half = append(half, w.ip(i))
		}
		w.net.Partition(half)
		time.Sleep(5 * time.Second)
		w.net.HealAll()
		f.knowEachOther("a partition of 5 s has ended", 40*time.Second)
		time.Sleep(30 * time.Second)
		f.spends("a minute after the partition", maxIdleBytes, 20*time.Second, nil)
		f.knowEachOther("and then", 0)
	})
}

// fleet is a world of n processes that all belong to one open cluster.
type fleet struct {
	*world
	n       int
	cluster wire.UUID
}

func (f *fleet) start(from, to int) {
	f.change = func(c *Config) {
		c.Self.Cluster = f.cluster
		c.Self.Open = true
		c.Self.MayVote = true
		c.Self.Voter, c.Self.Standby = from < 3, from == 3 || from == 4
	}
	for ; from < to; from++ {
		f.world.start(from, 3)
	}
}

// living counts the live processes that process i lists, and the servers among them.
func (f *fleet) living(i int) (all, servers int) {
	for _, m := range f.procs[i].Members() {
		if m.State == Alive || m.State == Suspect {
			all++
			if m.inRaft() {
				servers++
			}
		}
	}
	return all, servers
}

// knowEachOther waits until each server lists all processes, and each process lists all servers.
func (f *fleet) knowEachOther(when string, limit time.Duration) {
	f.t.Helper()
	began := time.Now()
	for i := 0; i < f.n; {
		all, servers := f.living(i)
		switch {
		case servers == fleetServers && (i >= fleetServers || all == f.n):
			i++
		case time.Since(began) >= limit:
			f.t.Fatalf("%s: after %s p%d lists %d of %d processes, %d of them servers", when, limit, i, all, f.n, servers)
		default:
			time.Sleep(20 * time.Millisecond) // the resolution of the measurement, in virtual time
		}
	}
	f.t.Logf("%s: all know each other after %s", when, time.Since(began))
}

func (f *fleet) listedByClients() float64 {
	sum := 0
	for i := fleetServers; i < f.n; i++ {
		all, _ := f.living(i)
		sum += all
	}
	return float64(sum) / float64(f.n-fleetServers)
}

// spends calls do and measures packets for d. It fails the test if the average process sends more
// than most bytes per second.
func (f *fleet) spends(what string, most float64, d time.Duration, do func()) {
	f.t.Helper()
	packets, bytes := f.packets.Load(), f.bytes.Load()
	if do != nil {
		do()
	}
	time.Sleep(d)
	each := d.Seconds() * float64(f.n)
	sent := float64(f.bytes.Load()-bytes) / each
	f.t.Logf("%s: each sends %.1f packets/s, %.0f B/s; clients list %.1f processes", what, float64(f.packets.Load()-packets)/each, sent, f.listedByClients())
	if sent > most {
		f.t.Errorf("%s: each process sends %.0f B/s, want at most %.0f", what, sent, most)
	}
}
