package bootstrap

import (
	"context"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/bootstrap/rules"
	"github.com/godistlock/distlock/internal/transport/discovery"
	"github.com/godistlock/distlock/internal/wire"
)

// Ties knows which other clusters have processes at listed addresses. Members can have different
// lists, so each tells its leader what it finds. rules/ties.go weighs the sightings.
type Ties struct {
	env
	identity *Identity

	mu    sync.Mutex // guards found
	found rules.Ties
}

func (t *Ties) note(found ...rules.Stranger) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.found.Note(time.Now(), found...)
}

func (t *Ties) to(cluster wire.UUID) rules.Tie {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.found.To(cluster, time.Now())
}

// addrsSince returns the addresses of the strangers that were found after since.
func (t *Ties) addrsSince(since time.Time) []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.found.AddrsSince(since)
}

// noteRoll records the strangers in a leader's roll call. The instances in connected have joined
// its cluster since they answered.
func (t *Ties) noteRoll(roll rules.Roll, connected map[wire.UUID]bool) {
	own := t.identity.ClusterID()
	listing, _ := t.peers.Listing()
	var found []rules.Stranger
	for _, e := range roll.Entries {
		p := e.Answer.Process()
		if !p.Cluster.IsZero() && p.Cluster != own && !connected[p.Instance] {
			found = append(found, strangerAt(e.Addr, p, listing))
		}
	}
	t.note(found...)
}

func strangerAt(addr string, p wire.Welcome, l discovery.Listing) rules.Stranger {
	return rules.Stranger{Cluster: p.Cluster, Instance: p.Instance, Addr: addr, Literal: l.Literal[addr], Kept: l.Kept[addr]}
}

// report records a stranger that gossip has dialed, and tells the leader. It does not block.
func (t *Ties) report(s rules.Stranger) {
	t.note(s)
	conn := t.peers.LeaderConn()
	if conn == nil {
		return
	}
	t.host.Go(func() { // ends with the timeout
		ctx, cancel := context.WithTimeout(t.ctx, base.CallTimeout)
		defer cancel()
		// Gossip's next dial repeats the call. A leader whose release does not know it needs no ties.
		_, _ = conn.Call(ctx, wire.CallStranger, encodeStranger(s))
	})
}

// AnswerStranger answers wire.CallStranger.
func (t *Ties) AnswerStranger(body []byte) error {
	s, err := decodeStranger(body)
	if err != nil {
		return err
	}
	t.note(s)
	return nil
}

const strangerFields = 5

func encodeStranger(s rules.Stranger) []byte {
	w := wire.NewWriter()
	w.Array(strangerFields)
	w.UUID(s.Cluster)
	w.UUID(s.Instance)
	w.String(s.Addr)
	w.Bool(s.Literal)
	w.Bool(s.Kept)
	return w.Bytes()
}

func decodeStranger(body []byte) (rules.Stranger, error) {
	r := wire.NewReader(body)
	f := r.Fields("stranger", strangerFields)
	s := rules.Stranger{Cluster: r.UUID(), Instance: r.UUID(), Addr: r.Text(wire.MaxAddr), Literal: r.Bool(), Kept: r.Bool()}
	f.End()
	return s, r.End()
}
