//go:build linux

package main

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"time"
)

// The failover part measures the time from a fault of the leader until a client acquires a free
// key. Each measurement gets a new cluster, so that no client is still backing off from an earlier
// fault.

const failoverRoundTrip = 500 * time.Microsecond

// failoverRounds replaces the default of -rounds in this part. A round yields only one sample of
// each system, and election timeouts are random, so the median of a few rounds is mostly noise.
const failoverRounds = 16

// fault is what happens to the leader.
type fault string

const (
	killedLeader fault = "killed leader" // the kernel closes its connections
	deadMachine  fault = "dead machine"  // its peers only notice the silence
)

const failoverConditions = `Each system has three idle servers, and a client that knows all three and does not vote.
Timeouts are the defaults unless the name says otherwise.
The round trip between any two is %v. From the fault on, the client starts
to acquire a new key every %v, and gives each attempt %v. The first grant counts.
A killed leader gets SIGKILL. A dead machine also sends and receives no more packets.
`

// failoverPlan has an entry for each combination of a system and a fault.
func failoverPlan() (p plan) {
	self := os.Args[0]
	for _, f := range []fault{killedLeader, deadMachine} {
		durable, memory := distlockSystems("distlock", self)
		durable.load = []string{self, "distlock-survivor"}
		memory.load = durable.load
		for _, s := range []*system{memory, durable, etcdSystem(self, "etcd-survivor"), tunedEtcd(self)} {
			s.name += ", " + string(f)
			s.fault = f
			p.systems = append(p.systems, s)
		}
	}
	return p
}

// tunedEtcd returns etcd with half its default election timeout. The library suspects an
// unresponsive leader sooner than etcd does by default, so this system shows how much of the
// difference is only a setting.
func tunedEtcd(binary string) *system {
	s := etcdSystem(binary, "etcd-survivor")
	s.name = "etcd --election-timeout 500"
	defaults := s.server
	s.server = func(i int, addrs []string, dir string) []string {
		return append(defaults(i, addrs, dir), "--election-timeout", "500")
	}
	return s
}

// playFailoverRound starts all clusters together, because they take much longer to start than to
// fail over. It then breaks one after the other.
func playFailoverRound(ctx context.Context, systems []*system) error {
	const longestFailover = 10 * time.Second
	planned := settleTime + time.Duration(len(systems))*longestFailover
	return startTogether(ctx, systems, func(ctx context.Context, s *system, awaitTurn func()) error {
		var n network
		defer n.close()
		if err := n.open(failoverRoundTrip); err != nil {
			return err
		}
		return s.takeTurn(ctx, &n, planned, func(ctx context.Context, c *cluster, t *turn) (err error) {
			pause(ctx, settleTime)
			awaitTurn()
			pause(ctx, rand.N(500*time.Millisecond)) // keeps the fault out of phase with the heartbeats
			t.failover, err = n.breakLeader(c, s.fault)
			return err
		})
	})
}

// breakLeader inflicts f on the leader, and returns the time until the next grant in ms.
func (n *network) breakLeader(c *cluster, f fault) (float64, error) {
	var before, after survivorReply
	if err := c.ask(findLeader, &before); err != nil {
		return 0, err
	}
	began := time.Now()
	if f == deadMachine {
		if err := n.disconnect(before.Leader); err != nil {
			return 0, err
		}
	}
	// killServer waits for the exit, so the old leader cannot grant any of the attempts.
	if err := c.killServer(before.Leader); err != nil {
		return 0, err
	}
	if err := c.ask(acquireAnyKey, &after); err != nil {
		return 0, err
	}
	return after.Granted.Sub(began).Seconds() * 1000, nil
}

// printFailoverReport prints the results of the failover part as Markdown.
func printFailoverReport(out io.Writer, setup string, systems []*system, _ []comparison) {
	fmt.Fprintf(out, "\nMeasured on %s.\nEach row covers %d faults.\n\n", setup, *rounds)
	fmt.Fprintf(out, failoverConditions, failoverRoundTrip, attemptInterval, attemptTimeout)
	printHead(out, "From the fault to the next grant, ms", "system and fault", "median", "best", "worst")
	for _, s := range systems {
		times := each(s.turns, func(t turn) float64 { return t.failover })
		printRow(out, s.name, number(median(times)), number(slices.Min(times)), number(slices.Max(times)))
	}
}
