package carryover

import (
	"context"

	"github.com/godistlock/distlock/internal/peers"
)

// A leaderLink makes calls to the leader that this process's session is linked to.
type leaderLink struct {
	host  Host
	peers *peers.Peers
}

// ask is like Host.AskLeader, but uses the connection of the session's link.
func (k leaderLink) ask(ctx context.Context, kind uint8, body []byte) ([]byte, error) {
	if k.host.IsLeader() {
		return k.host.AskLeader(ctx, kind, body)
	}
	conn := k.peers.LeaderConn()
	if conn == nil {
		return nil, peers.ErrNoLink
	}
	return conn.Call(ctx, kind, body)
}
