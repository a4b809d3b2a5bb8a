package leader

import (
	"context"

	"github.com/godistlock/distlock/internal/wire"
)

// A revoked grant lasts until its holder confirms the revocation or loses its session. This file
// tells a waiting caller of that moment, so that the caller need not poll.

// An EndSink learns that revoked grants have ended. It does not block.
type EndSink interface {
	GrantEnded(fence uint64)
}

// FollowGrant is Query for a revoked grant. If the grant still exists, sink learns of its end,
// unless the term ends first. That needs no cancellation, because a revoked grant ends with the
// next answer of its holder, or with that holder's session.
func (t *Term) FollowGrant(ctx context.Context, q wire.Query, sink EndSink) (Answer, error) {
	if err := t.Barrier(ctx); err != nil {
		return Answer{}, err
	}
	// The sink is added before the read, so that no end falls between the two.
	t.addEndSink(q.Fence, sink)
	a := grantAnswer(t.View(), q)
	if a.Fence != q.Fence {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.reportEndsLocked(q.Fence)
	}
	return a, nil
}

func (t *Term) addEndSink(fence uint64, sink EndSink) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.endSinks == nil {
		t.endSinks = make(map[uint64]map[EndSink]bool)
	}
	if t.endSinks[fence] == nil {
		t.endSinks[fence] = make(map[EndSink]bool)
	}
	t.endSinks[fence][sink] = true
}

// reportEndsLocked tells and forgets the sinks of the grants that have ended.
func (t *Term) reportEndsLocked(fences ...uint64) {
	for _, fence := range fences {
		for sink := range t.endSinks[fence] {
			sink.GrantEnded(fence)
		}
		delete(t.endSinks, fence)
	}
}

// followGrant answers CallFollowGrant.
func (p *Conn) followGrant(ctx context.Context, body []byte) ([]byte, error) {
	q, err := wire.DecodeQuery(body)
	if err != nil {
		return nil, err
	}
	term := p.Term()
	if term == nil {
		return nil, ErrNotLeader
	}
	a, err := term.FollowGrant(ctx, q, p)
	if err != nil {
		return nil, err
	}
	return a.Encode(), nil
}

// GrantEnded implements EndSink.
func (p *Conn) GrantEnded(fence uint64) {
	w := wire.NewWriter()
	w.Uint(fence)
	p.send(wire.MsgGrantEnded, w.Bytes())
}
