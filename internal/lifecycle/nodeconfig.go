package lifecycle

import (
	"crypto/sha256"
	"fmt"
	"net/netip"

	"github.com/godistlock/distlock/internal/formation"
	"github.com/godistlock/distlock/internal/node"
	"github.com/godistlock/distlock/internal/settings"
	"github.com/godistlock/distlock/internal/transport/discovery"
	"github.com/godistlock/distlock/internal/wire"
)

// nodeConfig builds the node's configuration from the settings and the open port. The caller
// adds Spawner, Seeds and Failed.
func nodeConfig(s *settings.Settings, env node.Environment, t *Transport) node.Config {
	proof := env.Proof
	proof.Bound = t.Listener.Addr().String()
	proof.Started = env.Clock.Now().Microseconds() // after binding the port and locking the directory
	// Simulations supply their own directory IDs.
	if t.Dir != nil && proof.Dir == "" {
		proof.Dir = t.Dir.ID()
	}
	id := t.Identity
	id.Group = s.Group
	var valueKeys [][]byte
	if s.Credentials != nil {
		valueKeys = s.Credentials.ValueKeys()
	}
	return node.Config{
		Config: formation.Config{
			Name: s.Name, Group: s.Group, Instance: wire.NewUUID(), Addr: s.Advertise, SelfAddr: discovery.LocalAddr(t.Listener.Addr()),
			Dir: s.DataDir, Identity: id, Expect: s.Expect, Voters: s.Voters, MayVote: !s.NoVote, SessionTTL: s.SessionTTL,
			NoSeeds: len(s.Peers) == 0 && s.Discover == nil, Loopback: discovery.ListensOnLoopback(t.Listener.Addr()),
			OnlyLocal: s.OnlyLocal(), Witness: s.Witness, WitnessTimeout: s.WitnessTimeout, Proof: provenAt(proof, s.Advertise), Clock: env.Clock,
			MeantAlone: s.Setup.MeantAlone, Platform: s.Platform, ChoosesTimeout: s.Platform != nil && s.HasDefaultWitnessTimeout,
			ValueKeys: valueKeys, Logger: s.Logger, Hooks: env.Hooks,
		},
		Zone: s.Zone, Setup: s.Setup, MaxState: s.MaxState, Memory: env.Memory, Heap: env.Heap,
		Listener: t.Listener, Packets: t.Packets, Dial: env.Network.Dial, Hold: env.Network.Hold, Credentials: s.Credentials,
		Resolver: env.Names, PacketAddr: s.PacketAddr(), ChosenAddrs: s.ChosenAddrs(env.Machine),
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
