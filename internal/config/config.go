// Package config has the defaults and bounds of distlock.Config, and validates its fields.
package config

import (
	"context"
	cryptotls "crypto/tls"
	"fmt"
	"net/netip"
	"os"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/godistlock/distlock/internal/fault"
	"github.com/godistlock/distlock/internal/session"
	"github.com/godistlock/distlock/internal/transport/discovery"
	"github.com/godistlock/distlock/internal/transport/tls"
	"github.com/godistlock/distlock/internal/wire"
)

// Defaults and bounds of a Config.
const (
	DefaultBind        = "127.0.0.1:7950"
	DefaultGroup       = "distlock"
	DefaultExpect      = 3 // with Peers or Discover
	DefaultVoters      = 3
	DefaultSessionTTL  = 10 * time.Second
	DefaultJoinTimeout = 30 * time.Second
	DefaultMaxPending  = session.MaxOutstanding // also the maximum

	MinSessionTTL = 2 * time.Second
	MaxSessionTTL = 60 * time.Second
	maxExpect     = 1000
	minSecret     = 32 // characters
	MaxSecrets    = 8  // entries in Config.Secrets

	lookupTimeout = 5 * time.Second // for resolving the host in Bind
)

// Input has the fields of a distlock.Config that need validation, with their defaults applied.
type Input struct {
	Name, Group, Bind, Advertise string
	Peers                        []string
	Expect, Voters, MaxPending   int
	SessionTTL, JoinTimeout      time.Duration
	Secret                       string
	Secrets                      []string
	TLS                          *cryptotls.Config
	Insecure                     bool
}

// Resolved has the values that follow from a valid Input.
type Resolved struct {
	Listen      string           // Bind, with the validated IP address as its host
	Hostname    string           // for the default Name
	IP          netip.Addr       // for the default Advertise
	Credentials *tls.Credentials // nil without a secret and TLS
}

// Resolve validates in. Its error lists all problems, and matches ErrInvalid. Looking up the host
// in Bind takes at most five seconds.
func Resolve(ctx context.Context, m discovery.Machine, in Input) (Resolved, error) {
	s := resolver{in, Resolved{Listen: in.Bind}}
	var f fault.List
	s.resolveName(&f)
	s.resolveAddresses(ctx, &f, m)
	s.checkNumbers(&f)
	s.resolveSecrets(&f)
	return s.Resolved, f.Err()
}

// resolver is one call of Resolve.
type resolver struct {
	Input
	Resolved
}

func (s *resolver) resolveName(f *fault.List) {
	f.Label("Config.Group", s.Group, wire.MaxGroup)
	if s.Name != "" {
		f.Label("Config.Name", s.Name, wire.MaxName)
		return
	}
	var err error
	if s.Hostname, err = os.Hostname(); err != nil {
		f.Invalid("Config.Name", `""`, "the host has no name to use instead: %w; set Name", err)
		return
	}
	f.Label("Config.Name from the host's name:", s.Hostname, wire.MaxName-len("[]:65535"))
}

func (s *resolver) resolveAddresses(ctx context.Context, f *fault.List, m discovery.Machine) {
	s.resolveBind(ctx, f, m)
	if s.Advertise != "" {
		checkDialable(f, "Config.Advertise", s.Advertise)
	}
	for i, peer := range s.Peers {
		if err := discovery.CheckPeer(peer); err != nil {
			f.Invalid(fmt.Sprintf("Config.Peers[%d]", i), strconv.Quote(peer), "%w; use the address or DNS name that other processes dial", err)
		}
	}
}

func (s *resolver) resolveBind(ctx context.Context, f *fault.List, m discovery.Machine) {
	given := strconv.Quote(s.Bind)
	host, port, err := discovery.SplitAddr(s.Bind)
	if err != nil {
		f.Invalid("Config.Bind", given, "%w", err)
		return
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	ip, err := m.BindAddr(ctx, host)
	if err != nil {
		f.Invalid("Config.Bind", given, "%w; use an IP address of this machine", err)
		return
	}
	if host != "" { // an empty host stays: it works with IPv4, IPv6 or both
		s.Listen = netip.AddrPortFrom(ip, uint16(port)).String()
	}
	if !discovery.Loopback(ip) && !s.Insecure && s.Secret == "" && len(s.Secrets) == 0 && s.TLS == nil {
		f.Invalid("Config.Bind", given, "other machines can reach it and connections are not authenticated; bind to 127.0.0.1, "+
			"set Secret or TLS, or, if every program in the network may take every lock, set Insecure")
	}
	if s.Advertise != "" {
		return
	}
	if s.IP, err = m.Advertised(ip); err != nil {
		f.Invalid("Config.Bind", given, "%w; set Advertise", err)
	}
}

func checkDialable(f *fault.List, field, hostport string) {
	err := discovery.Dialable(hostport)
	if err == nil && len(hostport) > wire.MaxAddr {
		err = fmt.Errorf("it has more than %d bytes", wire.MaxAddr)
	}
	if err != nil {
		f.Invalid(field, strconv.Quote(hostport), "%w; name the address and port that other processes dial", err)
	}
}

func (s *resolver) checkNumbers(f *fault.List) {
	if s.Expect < 1 || s.Expect > maxExpect {
		f.Invalid("Config.Expect", s.Expect, "it must be from 1 to %d; leave it out for 1, or with Peers or Discover for %d", maxExpect, DefaultExpect)
	}
	if s.Voters < 1 || s.Voters > 7 || s.Voters%2 == 0 {
		f.Invalid("Config.Voters", s.Voters, "it must be 1, 3, 5 or 7, because an even number tolerates no more failures; leave it out for %d", DefaultVoters)
	}
	if s.SessionTTL < MinSessionTTL || s.SessionTTL > MaxSessionTTL {
		f.Invalid("Config.SessionTTL", s.SessionTTL, "it must be from %v to %v; leave it out for %v", MinSessionTTL, MaxSessionTTL, DefaultSessionTTL)
	}
	if s.JoinTimeout < 0 {
		f.Invalid("Config.JoinTimeout", s.JoinTimeout, "a timeout cannot be negative; leave it out for %v", DefaultJoinTimeout)
	}
	if s.MaxPending < 1 || s.MaxPending > DefaultMaxPending {
		f.Invalid("Config.MaxPending", s.MaxPending, "it must be from 1 to %d; leave it out for %d", DefaultMaxPending, DefaultMaxPending)
	}
}

// resolveSecrets builds the credentials from Secret, Secrets and TLS. Its errors contain no secret.
func (s *resolver) resolveSecrets(f *fault.List) {
	check := func(field, secret string) {
		if n := utf8.RuneCountInString(secret); n < minSecret {
			f.Invalid(field, fmt.Sprintf("of %d characters", n), "it must be random and have at least %d; make one with: openssl rand -base64 32", minSecret)
		}
	}
	var secrets []string
	if s.Secret != "" {
		check("Config.Secret", s.Secret)
		secrets = append(secrets, s.Secret)
	}
	for i, secret := range s.Secrets {
		check(fmt.Sprintf("Config.Secrets[%d]", i), secret)
		secrets = append(secrets, secret)
	}
	if len(s.Secrets) > MaxSecrets {
		f.Invalid("Config.Secrets", fmt.Sprintf("with %d", len(s.Secrets)), "there may be at most %d; leave out those that no process uses any more", MaxSecrets)
	}
	if len(*f) > 0 {
		return
	}
	var err error
	switch {
	case s.TLS != nil:
		if s.Credentials, err = tls.FromTLS(s.TLS, secrets); err != nil {
			f.Invalid("Config.TLS", "is incomplete", "%w", err)
		}
	case len(secrets) > 0:
		if s.Credentials, err = tls.FromSecrets(secrets); err != nil {
			f.Invalid("Config.Secret", "gives no keys", "%w", err)
		}
	}
}
