//go:build long && linux

package process

import (
	"testing"
	"time"
)

// relayed separates a client, then a follower, from the leader only. Both get locks through a
// relay, and no session is lost.
func relayed(t *testing.T) {
	p := startWithClients(t, 1, podTTL)
	for _, far := range []func(roles) *member{
		func(c roles) *member { return c.clients[0] },
		func(c roles) *member { return c.follower },
	} {
		c := p.roles()
		far := far(c)
		began := now()
		p.net.block(apart([]*member{c.leader}, []*member{far})...)
		p.served(serveTime, p.members...)
		t.Logf("%s, partitioned from the leader, was served after %v", far.id, time.Duration(now()-began).Round(time.Millisecond))
		p.checkVotersStay(far.name+" is partitioned from the leader", began)
		p.served(serveTime, p.members...)
		p.net.heal(p.members...)
	}
	p.stopLoad()
	p.verify()
}
