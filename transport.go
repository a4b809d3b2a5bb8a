package distlock

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net"
	"net/netip"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/bootstrap"
	"github.com/godistlock/distlock/internal/hostmemory"
	"github.com/godistlock/distlock/internal/node"
	"github.com/godistlock/distlock/internal/replica/store"
	"github.com/godistlock/distlock/internal/settings"
	"github.com/godistlock/distlock/internal/transport/discovery"
	"github.com/godistlock/distlock/internal/transport/mux"
	"github.com/godistlock/distlock/internal/transport/tls"
	"github.com/godistlock/distlock/internal/wire"
)

// environment holds a Cluster's dependencies on the machine. Tests in virtual time replace them.
type environment = node.Environment

func machine() environment {
	return environment{
		Network: mux.System(), Clock: base.BootClock(), Proof: node.MachineProof(), Machine: discovery.ThisMachine(),
		Memory: hostmemory.Read(), Heap: hostmemory.RuntimeHeap{},
	}
}

// transport holds a Cluster's exclusive resources: its open port and its locked directory.
type transport struct {
	listener net.Listener
	packets  net.PacketConn // nil if gossip runs over streams
	dir      *store.DirLock // nil without a DataDir
	identity store.Identity
}

// openTransport opens one TCP listener and one UDP socket, then locks DataDir. If it fails, nothing
// is left open.
func openTransport(s *settings.Settings, env environment) (*transport, error) {
	t := &transport{}
	if err := t.open(s, env); err != nil {
		t.close()
		return nil, err
	}
	return t, nil
}

func (t *transport) open(s *settings.Settings, env environment) (err error) {
	t.listener, t.packets, err = env.Network.Listen(s.Bind)
	if err != nil {
		return fmt.Errorf("Config.Bind: %w", err)
	}
	_, port, err := discovery.SplitAddr(t.listener.Addr().String())
	if err != nil {
		return fmt.Errorf("Config.Bind: bound to %s: %w", t.listener.Addr(), err)
	}
	s.SetPort(port)
	if s.Credentials != nil {
		// Without a key, gossip runs over streams, because its packets could not be encrypted.
		if len(s.Credentials.GossipKeys()) == 0 {
			_ = t.packets.Close() // nothing was sent
			t.packets = nil
		}
		self := tls.Subject{Group: s.Group, Name: s.Name}
		if err := s.Credentials.CheckOwn(self); err != nil {
			return fmt.Errorf("%w Config.TLS: %w", ErrInvalid, err)
		}
		if s.Credentials.HidesGetCertificate() {
			s.Logger.Warn("Config.TLS.GetCertificate is never called, because Certificates is set: " +
				"this process will be rejected once that certificate expires; remove Certificates, and also set GetClientCertificate")
		}
		if reason := s.Credentials.DropUnfitServerName(self); reason != "" {
			s.Logger.Warn("Config.TLS.ServerName is ignored: it must appear in every process's certificate; "+
				"remove it or add a shared name to all certificates; it is not currently keeping other services out",
				"reason", reason)
		}
	}
	if s.DataDir == "" {
		return nil
	}
	return t.openDir(s)
}

// openDir locks and checks DataDir. It runs after the port is bound, so a second process with the
// same Config fails before it creates a directory.
func (t *transport) openDir(s *settings.Settings) (err error) {
	t.dir, err = store.LockDir(s.DataDir)
	if err != nil {
		return fmt.Errorf("Config.DataDir: %w", err)
	}
	for _, remark := range t.dir.Remarks() {
		s.Logger.Warn("the permissions of DataDir are too wide: run chmod 700 on it so that other users cannot read or modify lock data",
			"reason", s.DataDir+": "+remark)
	}
	t.identity, _, err = store.LoadIdentity(s.DataDir)
	if err != nil {
		return fmt.Errorf("Config.DataDir: %w", err)
	}
	if t.identity.Group != "" && t.identity.Group != s.Group {
		return fmt.Errorf("%w Config.DataDir %q: it belongs to group %q, but Config.Group is %q; use that group or another directory",
			ErrInvalid, s.DataDir, t.identity.Group, s.Group)
	}
	if s.NamesProven() {
		if err := t.identity.CheckName(s.DataDir, s.Name); err != nil {
			return fmt.Errorf("%w Config.DataDir: %w", ErrInvalid, err)
		}
	}
	if err := t.identity.CheckLog(s.DataDir); err != nil {
		return fmt.Errorf("Config.DataDir: %w", err)
	}
	return nil
}

// close frees the port and the directory if no node has taken them over.
func (t *transport) close() {
	if t.listener != nil {
		t.listener.Close()
	}
	if t.packets != nil {
		t.packets.Close()
	}
	t.abandon()
}

// abandon unlocks the directory of a process that never joined, and removes it if it is unused.
func (t *transport) abandon() {
	if t.dir != nil {
		_ = t.dir.Abandon() // the OS unlocks it on exit, and a leftover directory is harmless
	}
}

// release unlocks the directory. It must run last, after every lock's Done is closed; see stop.
func (t *transport) release() {
	if t.dir != nil {
		_ = t.dir.Release() // on failure, the OS unlocks it when the process exits
	}
}

// nodeConfig builds the node's configuration from the settings and the open port.
func (c *Cluster) nodeConfig(env environment, seeds func(context.Context) (discovery.Listing, error)) node.Config {
	s := c.settings
	t := c.transport
	failed := func(err error) { c.failed <- err }
	proof := env.Proof
	proof.Bound = t.listener.Addr().String()
	proof.Started = env.Clock.Now().Microseconds() // after binding the port and locking the directory
	// Simulations supply their own directory IDs.
	if t.dir != nil && proof.Dir == "" {
		proof.Dir = t.dir.ID()
	}
	id := t.identity
	id.Group = s.Group
	return node.Config{
		Config: bootstrap.Config{
			Name: s.Name, Group: s.Group, Instance: wire.NewUUID(), Addr: s.Advertise, SelfAddr: discovery.LocalAddr(t.listener.Addr()),
			Dir: s.DataDir, Identity: id, Expect: s.Expect, Voters: s.Voters, MayVote: !s.NoVote, SessionTTL: s.SessionTTL,
			NoSeeds: len(s.Peers) == 0 && s.Discover == nil, Loopback: discovery.ListensOnLoopback(t.listener.Addr()),
			OnlyLocal: s.OnlyLocal(), Witness: s.Witness, WitnessTimeout: s.WitnessTimeout, Proof: provenAt(proof, s.Advertise), Clock: env.Clock,
			Platform: s.Platform, ChoosesTimeout: s.Platform != nil && s.HasDefaultWitnessTimeout,
			Spawner: c.spawner, Logger: s.Logger, Hooks: env.Hooks,
		},
		Zone: s.Zone, Setup: s.Setup, Failed: failed, MaxState: s.MaxState, Memory: env.Memory, Heap: env.Heap,
		Listener: t.listener, Packets: t.packets, Dial: env.Network.Dial, Hold: env.Network.Hold, Credentials: s.Credentials,
		Seeds: seeds, Resolver: env.Names, PacketAddr: s.PacketAddr(), ChosenAddrs: s.ChosenAddrs(env.Machine),
	}
}

// provenAt binds p to addr, the address that this process advertises, so that it only matches
// proofs for the same address. Machines cloned from one memory snapshot are identical in every
// other respect, and must not be able to prove each other dead.
//
// We fold the address into the identifiers that wire.Proof.ProvesDead compares, rather than
// changing that rule, because the rule is applied to the log and so must be the same in all
// releases. Where possible an identifier is left unchanged, so that it still matches proofs from
// releases that don't add the address.
func provenAt(p wire.Proof, addr string) wire.Proof {
	if own, err := netip.ParseAddrPort(addr); err == nil && discovery.Loopback(own.Addr()) {
		return p // the cluster is on one machine
	}
	sum := sha256.Sum256([]byte(addr)) // addr itself could exceed wire.MaxID
	suffix := fmt.Sprintf(" at %x", sum[:12])
	if p.NetNS != "" && p.Bound != addr { // NetNS is only compared together with Bound
		p.NetNS += suffix
	}
	if p.Dir != "" {
		p.Dir += suffix
	}
	return p
}
