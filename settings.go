package distlock

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/bootstrap/witness"
	"github.com/godistlock/distlock/internal/session"
	"github.com/godistlock/distlock/internal/transport/discovery"
	"github.com/godistlock/distlock/internal/transport/tls"
	"github.com/godistlock/distlock/internal/wire"
)

// Defaults and bounds of a Config.
const (
	defaultBind        = "127.0.0.1:7950"
	defaultGroup       = "distlock"
	defaultExpect      = 3 // with Peers or Discover
	defaultVoters      = 3
	defaultSessionTTL  = 10 * time.Second
	defaultJoinTimeout = 30 * time.Second
	defaultMaxPending  = session.MaxOutstanding // also the maximum

	minSessionTTL = 2 * time.Second
	maxSessionTTL = 60 * time.Second
	maxExpect     = 1000
	minSecret     = 32 // characters
	maxSecrets    = 8  // entries in Config.Secrets
	maxZone       = 64 // bytes

	lookupTimeout = 5 * time.Second // for resolving the host in Bind
)

// settings is a validated Config with its defaults. The host in Bind is the IP address that was
// validated. Name and Advertise are complete only after setPort.
type settings struct {
	Config
	Credentials *tls.Credentials // nil without a secret and TLS
	hostname    string           // for the default Name
	ip          netip.Addr       // for the default Advertise
	log         *base.LogQueue   // set by startLog; nil if nothing is logged
}

// resolve applies the defaults and validates the result. Its error lists all problems, and matches
// ErrInvalid. Looking up the host in Bind takes at most lookupTimeout.
func (c Config) resolve(ctx context.Context, m discovery.Machine) (*settings, error) {
	s := &settings{Config: c.withDefaults()}
	var f faultList
	s.resolveName(&f)
	s.resolveAddresses(ctx, &f, m)
	s.checkNumbers(&f)
	s.resolveSecrets(&f)
	if err := f.err(); err != nil {
		return nil, err
	}
	return s, nil
}

// withDefaults returns c with defaults in its empty fields. Name and Advertise stay empty, because
// their defaults depend on the bound port.
func (c Config) withDefaults() Config {
	setDefault(&c.Bind, defaultBind)
	setDefault(&c.Group, defaultGroup)
	setDefault(&c.Voters, defaultVoters)
	setDefault(&c.SessionTTL, defaultSessionTTL)
	if c.Witness != nil {
		setDefault(&c.WitnessTimeout, 2*min(max(c.SessionTTL, minSessionTTL), maxSessionTTL))
		setDefault(&c.JoinTimeout, defaultJoinTimeout+max(0, c.WitnessTimeout+c.SessionTTL))
	}
	setDefault(&c.JoinTimeout, defaultJoinTimeout)
	setDefault(&c.MaxPending, defaultMaxPending)
	if len(c.Peers) == 0 && c.Discover == nil || c.Witness != nil {
		setDefault(&c.Expect, 1)
	}
	setDefault(&c.Expect, defaultExpect)
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return c
}

func setDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}

func (s *settings) resolveName(f *faultList) {
	f.label("Config.Group", s.Group, wire.MaxGroup)
	if s.Zone != "" {
		f.label("Config.Zone", s.Zone, maxZone)
	}
	if s.Name != "" {
		f.label("Config.Name", s.Name, wire.MaxName)
		return
	}
	var err error
	if s.hostname, err = os.Hostname(); err != nil {
		f.invalid("Config.Name", `""`, "the host has no name to use instead: %w; set Name", err)
		return
	}
	f.label("Config.Name from the host's name:", s.hostname, wire.MaxName-len("[]:65535"))
}

func (s *settings) resolveAddresses(ctx context.Context, f *faultList, m discovery.Machine) {
	s.resolveBind(ctx, f, m)
	if s.Advertise != "" {
		checkDialable(f, "Config.Advertise", s.Advertise)
	}
	for i, peer := range s.Peers {
		if err := discovery.CheckPeer(peer); err != nil {
			f.invalid(fmt.Sprintf("Config.Peers[%d]", i), strconv.Quote(peer), "%w; use the address or DNS name that other processes dial", err)
		}
	}
}

func (s *settings) resolveBind(ctx context.Context, f *faultList, m discovery.Machine) {
	given := strconv.Quote(s.Bind)
	host, port, err := discovery.SplitAddr(s.Bind)
	if err != nil {
		f.invalid("Config.Bind", given, "%w", err)
		return
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	ip, err := m.BindAddr(ctx, host)
	if err != nil {
		f.invalid("Config.Bind", given, "%w; use an IP address of this machine", err)
		return
	}
	if host != "" { // an empty host stays: it works with IPv4, IPv6 or both
		s.Bind = netip.AddrPortFrom(ip, uint16(port)).String()
	}
	if !discovery.Loopback(ip) && !s.Insecure && s.Secret == "" && len(s.Secrets) == 0 && s.TLS == nil {
		f.invalid("Config.Bind", given, "other machines can reach it and connections are not authenticated; bind to 127.0.0.1, "+
			"set Secret or TLS, or, if every program in the network may take every lock, set Insecure")
	}
	if s.Advertise != "" {
		return
	}
	if s.ip, err = m.Advertised(ip); err != nil {
		f.invalid("Config.Bind", given, "%w; set Advertise", err)
	}
}

func checkDialable(f *faultList, field, hostport string) {
	err := discovery.Dialable(hostport)
	if err == nil && len(hostport) > wire.MaxAddr {
		err = fmt.Errorf("it has more than %d bytes", wire.MaxAddr)
	}
	if err != nil {
		f.invalid(field, strconv.Quote(hostport), "%w; name the address and port that other processes dial", err)
	}
}

func (s *settings) checkNumbers(f *faultList) {
	if s.Expect < 1 || s.Expect > maxExpect {
		f.invalid("Config.Expect", s.Expect, "it must be from 1 to %d; leave it out for 1, or with Peers or Discover for %d", maxExpect, defaultExpect)
	}
	if s.Voters < 1 || s.Voters > 7 || s.Voters%2 == 0 {
		f.invalid("Config.Voters", s.Voters, "it must be 1, 3, 5 or 7, because an even number tolerates no more failures; leave it out for %d", defaultVoters)
	}
	if s.SessionTTL < minSessionTTL || s.SessionTTL > maxSessionTTL {
		f.invalid("Config.SessionTTL", s.SessionTTL, "it must be from %v to %v; leave it out for %v", minSessionTTL, maxSessionTTL, defaultSessionTTL)
	}
	switch w := s.WitnessTimeout; {
	case w != 0 && s.Witness == nil:
		f.invalid("Config.WitnessTimeout", w, "it has no effect without a Witness; set Witness, or leave it out")
	case w != 0 && (w < witness.MinTimeout || w > witness.MaxTimeout):
		f.invalid("Config.WitnessTimeout", w, "it must be from %v to %v; leave it out for 2 SessionTTL", witness.MinTimeout, witness.MaxTimeout)
	}
	if s.JoinTimeout < 0 {
		f.invalid("Config.JoinTimeout", s.JoinTimeout, "a timeout cannot be negative; leave it out for %v", defaultJoinTimeout)
	}
	if s.MaxPending < 1 || s.MaxPending > defaultMaxPending {
		f.invalid("Config.MaxPending", s.MaxPending, "it must be from 1 to %d; leave it out for %d", defaultMaxPending, defaultMaxPending)
	}
}

// resolveSecrets builds the credentials from Secret, Secrets and TLS. Its errors contain no secret.
func (s *settings) resolveSecrets(f *faultList) {
	check := func(field, secret string) {
		if n := utf8.RuneCountInString(secret); n < minSecret {
			f.invalid(field, fmt.Sprintf("of %d characters", n), "it must be random and have at least %d; make one with: openssl rand -base64 32", minSecret)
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
	if len(s.Secrets) > maxSecrets {
		f.invalid("Config.Secrets", fmt.Sprintf("with %d", len(s.Secrets)), "there may be at most %d; leave out those that no process uses any more", maxSecrets)
	}
	if len(*f) > 0 {
		return
	}
	var err error
	switch {
	case s.TLS != nil:
		if s.Credentials, err = tls.FromTLS(s.TLS, secrets); err != nil {
			f.invalid("Config.TLS", "is incomplete", "%w", err)
		}
	case len(secrets) > 0:
		if s.Credentials, err = tls.FromSecrets(secrets); err != nil {
			f.invalid("Config.Secret", "gives no keys", "%w", err)
		}
	}
}

// setPort sets the defaults that depend on the bound port.
func (s *settings) setPort(port int) {
	setDefault(&s.Name, net.JoinHostPort(s.hostname, strconv.Itoa(port)))
	setDefault(&s.Advertise, netip.AddrPortFrom(s.ip, uint16(port)).String())
}

// onlyLocal reports whether Peers names other machines although they cannot reach this process.
func (s *settings) onlyLocal() bool {
	if own, err := netip.ParseAddrPort(s.Advertise); err != nil || !discovery.Loopback(own.Addr()) {
		return false
	}
	return slices.ContainsFunc(s.Peers, func(peer string) bool {
		host, _, err := net.SplitHostPort(peer)
		ip, noIP := netip.ParseAddr(host)
		return err == nil && host != "localhost" && (noIP != nil || !discovery.Loopback(ip))
	})
}

// startLog moves the log handler to its own goroutine, so that the handler may block and call the
// Cluster. It adds the group to each record. The caller must call endLog later.
func (s *settings) startLog() {
	if h := s.Logger.Handler(); h != slog.DiscardHandler {
		s.log = base.NewLogQueue(h.WithAttrs([]slog.Attr{slog.String("distlock", s.Group)}))
		s.Logger = s.log.Logger()
	}
}

// endLog waits up to logFlushTimeout until the handler has received the remaining records.
func (s *settings) endLog() {
	if s.log != nil {
		s.log.Close(logFlushTimeout)
	}
}

// logFlushTimeout limits how long a stopping Cluster waits for its logger.
const logFlushTimeout = time.Second
