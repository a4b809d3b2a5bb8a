package gossip

import (
	"fmt"
	"testing"

	"github.com/godistlock/distlock/internal/wire"
)

// The voters of a cluster have restarted, and gossip still lists their dead instances as alive. A
// client that has given up the cluster must list the new instances, because they bootstrap the next
// cluster.
func TestFoundersAreListedWhileDeadVotersAre(t *testing.T) {
	old := wire.NewUUID()
	self := meta("web-9")
	self.Cluster, self.Open = old, true
	tab := newTable(self, nil)
	for i := range 3 {
		voter := meta(fmt.Sprintf("db-%d", i))
		voter.Cluster = old
		voter.Open = true
		voter.Voter = true
		if err := tab.note(voter, Alive); err != nil {
			t.Fatal(err)
		}
	}
	for i := range maxOthers {
		if err := tab.note(meta(fmt.Sprintf("web-%d", i)), Alive); err != nil {
			t.Fatal(err)
		}
	}
	founder := meta("db-0")
	founder.MayVote = true
	if tab.note(founder, Alive) == nil {
		t.Fatal("a client lists one more client")
	}
	left := self
	left.Cluster, left.Open = wire.UUID{}, false
	tab.setSelf(left)
	if err := tab.note(founder, Alive); err != nil {
		t.Errorf("a founder is not listed: %v", err)
	}
	if tab.setSelf(self); !tab.hasServers() {
		t.Error("the voters of the cluster that this process has joined again do not count")
	}
}

func TestClientTakesTheSizeOnlyFromTheAnswerOfAHub(t *testing.T) {
	tab := newTable(meta("client"), nil)
	hub := meta("hub")
	other := meta("other")
	hub.Voter = true
	tab.put(node(hub), Alive)
	tab.put(node(other), Alive)
	tab.recordAckSize(hub.Instance.String(), 300)
	tab.recordAckSize(other.Instance.String(), 900)
	if got := tab.size(); got != 300 {
		t.Errorf("the size is %d, want 300", got)
	}
}
