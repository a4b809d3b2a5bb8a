//go:build long && linux

package containers

import (
	"fmt"
	"testing"
	"time"
)

// nomad is examples/nomad on the lab's three nodes, with PostgreSQL as the witness.
type nomad struct {
	*example
	update string // the last command in the header of the job file
}

func startNomad(t *testing.T) *nomad {
	n := &nomad{example: newExample(t, "nomad")}
	for node := 1; node <= 3; node++ {
		n.shops = append(n.shops, shop{
			name:      fmt.Sprintf("node%d", node),
			web:       fmt.Sprintf("http://10.200.0.1%d:8080", node),
			dashboard: fmt.Sprintf("http://anna:lab@10.200.0.1%d:8090", node),
		})
	}
	commands := n.headerCommands("shop.nomad.hcl", 2)
	n.update = commands[1]
	t.Cleanup(func() { n.saveLogs(n.logs()) })
	n.run(commands[0])
	n.settle()
	return n
}

// logs includes those of allocations that have stopped.
func (n *nomad) logs() string {
	return n.run(`tail --lines +1 "$LAB"/node*/nomad/alloc/*/alloc/logs/shop.stderr.*`)
}

// docker runs a command on the engine of a shop's node.
func (n *nomad) docker(s shop, command string) string {
	n.t.Helper()
	return n.run(fmt.Sprintf(`export DOCKER_HOST="unix://$LAB/%s/docker.sock"; docker %s`, s.name, command))
}

func (n *nomad) kill(s shop) {
	n.t.Helper()
	n.docker(s, "kill $(docker ps --quiet)")
}

// The events share a job, because its first deployment takes as long as any of them.
func TestNomadRolloutAndCrashes(t *testing.T) {
	n := startNomad(t)
	t.Log("a new image is rolled out")
	n.measure(n.shops, func() { n.run(n.update) }).wantSalesEvery(anElection)
	leader, followers := n.settle()
	for _, s := range n.shops {
		const want = "registry.example/shop:2"
		if got := n.docker(s, "ps --format {{.Image}}"); got != want {
			t.Errorf("got the images %q on %s, want %s", got, s.name, want)
		}
	}

	t.Log("the leader is killed, and Nomad restarts it")
	n.measure(followers, func() {
		n.kill(leader)
		n.settle()
	}).wantSalesEvery(anElection)
	n.wantNoLostSession(n.logs())

	t.Log("two shops are killed, so a new cluster must take over")
	leader, followers = n.settle()
	var killed time.Time
	f := n.measure(followers[:1], func() {
		n.kill(followers[1])
		n.kill(leader)
		killed = time.Now()
	})
	f.wantSaleAfter(killed, aTakeover)
	n.settle()
}
