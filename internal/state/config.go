package state

import (
	"context"
	"log/slog"
	"net"
	"time"

	"github.com/godistlock/distlock/internal/replica"
	"github.com/godistlock/distlock/internal/replica/store"
	"github.com/godistlock/distlock/internal/transport/discovery"
	"github.com/godistlock/distlock/internal/transport/tls"
	"github.com/godistlock/distlock/internal/wire"
)

// Config holds the settings of a node, and the sockets that the root package has opened.
type Config struct {
	Name     string
	Group    string
	Instance wire.UUID
	Addr     string // the address that peers dial
	Proof    wire.Proof
	Listener net.Listener
	Packets  net.PacketConn // nil: gossip's packets go over streams
	Dial     func(ctx context.Context, addr string) (net.Conn, error)
	Full     func() error // returns why this process can open no more streams; nil if it can

	Credentials *tls.Credentials // nil: streams are not encrypted

	Dir      string         // the DataDir; "" keeps the state in memory
	Identity store.Identity // as stored in Dir; zero for a newcomer
	Expect   int
	Voters   int
	MayVote  bool

	SessionTTL time.Duration // for this process's session; zero means wire.MaxHeldFor

	Alone    bool   // no Peers and no Discover
	Loopback bool   // bound to loopback: a lone process need not listen for others first
	SelfAddr string // where this process reaches its own port
	Seeds    func(context.Context) ([]string, error)
	Resolver discovery.Resolver // resolves remembered host names; nil: the system's resolver
	Logger   *slog.Logger       // must neither block nor call back; see package logging
	Hooks    replica.Hooks
	// Failed reports a fatal error, such as a failed store. It is called at most once, on its own
	// goroutine.
	Failed func(error)

	// NamesProven is true if certificates of a PKI prove the names of peers. They do not prove server
	// IDs; see Local.CheckName.
	NamesProven bool
}
