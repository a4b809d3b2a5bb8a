package distlock

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/bootstrap/witness"
	"github.com/godistlock/distlock/internal/dashboard/backend"
	"github.com/godistlock/distlock/internal/hostmemory"
	"github.com/godistlock/distlock/internal/input"
	"github.com/godistlock/distlock/internal/mistyped"
	"github.com/godistlock/distlock/internal/session"
	"github.com/godistlock/distlock/internal/transport/discovery"
	"github.com/godistlock/distlock/internal/transport/tls"
	"github.com/godistlock/distlock/internal/wire"
)

// Defaults and bounds of a Config. They are part of the public API.
const (
	defaultBind        = "127.0.0.1:7950"
	defaultGroup       = "distlock"
	defaultExpect      = 3 // with Peers or Discover
	defaultVoters      = 3
	defaultSessionTTL  = 10 * time.Second
	defaultJoinTimeout = 30 * time.Second
	defaultMaxPending  = session.MaxOutstanding // also the maximum

	minSessionTTL = 2 * time.Second
	maxSessionTTL = wire.MaxHeldFor
	maxExpect     = 1000
	minSecret     = 32 // characters
	maxSecrets    = 8  // entries in Config.Secrets
	maxZone       = 64 // bytes

	lookupTimeout = 5 * time.Second // for resolving the host in Bind, which may take several queries
)

// settings is a validated Config with its defaults. The host in Bind is the IP address that was
// validated. Name and Advertise are complete only after setPort.
type settings struct {
	Config
	Credentials   *tls.Credentials // nil without a secret and TLS
	defaults      *lockOptions     // nil without Defaults
	hostname      string           // for the default Name
	ip            netip.Addr       // for the default Advertise; may be a wildcard until awaitAddress
	spawner       *base.Spawner    // set by open
	log           *base.LogQueue   // set by startLog; nil if nothing is logged
	warnings      []string         // about values that work but look mistyped; startLog logs them
	secretWarning string           // the first of them that is about a secret
	setup         backend.OwnSetup // for the dashboard

	// These say that the Config has left the field empty, so its value may follow the cluster.
	hasDefaultWitnessTimeout, hasDefaultJoinTimeout bool

	seeds func(context.Context) (discovery.Listing, error) // looks up Peers and Discover; set by open
}

// warn notes a value that works but looks mistyped, for the log and the dashboard.
func (s *settings) warn(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	s.warnings = append(s.warnings, text)
	s.setup.Mistakes = append(s.setup.Mistakes, text)
}

// warnOfSecret is warn for a secret. Only the log gets mistake, because it would help a reader of
// the dashboard to guess the secret.
func (s *settings) warnOfSecret(field, mistake string) {
	text := field + " " + mistake
	s.warnings = append(s.warnings, text)
	s.secretWarning = cmp.Or(s.secretWarning, text)
	s.setup.Mistakes = append(s.setup.Mistakes, field+" looks wrong; the log says why")
}

// resolve applies the defaults and validates the result. Its error lists all problems, and matches
// ErrInvalid. Looking up the host in Bind takes at most lookupTimeout.
func (c Config) resolve(ctx context.Context, m discovery.Machine) (*settings, error) {
	var errs input.Errors
	s := &settings{Config: c.tidy(&errs).withDefaults()}
	s.setup.MeantAlone = c.Expect == 1
	s.hasDefaultWitnessTimeout = c.WitnessTimeout == 0
	s.hasDefaultJoinTimeout = c.JoinTimeout == 0
	field := func(name string) string { return "Config." + name }
	s.check(&errs, field)
	c.checkPeers(&errs, field) // with the user's indexes
	s.resolveName(&errs)
	s.resolveBind(ctx, &errs, m)
	s.resolveAdvertise(&errs, m)
	s.resolveSecrets(&errs)
	s.defaults = buildDefaults(&errs, c.Defaults)
	if err := errs.Err(); err != nil {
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
	hasPeers := len(c.Peers) > 0 || c.Discover != nil
	if !hasPeers || c.Witness != nil {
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

// tidy returns c without the spaces, quotes and empty entries in its addresses.
func (c Config) tidy(errs *input.Errors) Config {
	given := c.Peers
	c.Bind = discovery.Trim(c.Bind)
	c.Advertise = discovery.Trim(c.Advertise)
	c.Peers = discovery.SplitLists(given)
	allEntriesEmpty := len(given) > 0 && len(c.Peers) == 0
	needsPeers := c.Discover == nil && c.Witness == nil && c.Expect == 0
	if allEntriesEmpty && needsPeers {
		errs.Invalid("Config.Peers[0]", strconv.Quote(given[0]), "all entries are empty, as from an unset variable, so each process "+
			"would be a cluster of its own; list the processes, or set Expect to 1 to run alone")
	}
	return c
}

// check finds the errors of single values, except for Peers. It does not use the network. field
// returns the name under which the user knows a field of Config.
func (s *settings) check(errs *input.Errors, field func(string) string) {
	errs.CheckLabel(field("Group"), s.Group, wire.MaxGroup)
	if s.Zone != "" {
		errs.CheckLabel(field("Zone"), s.Zone, maxZone)
	}
	if s.Name != "" {
		errs.CheckLabel(field("Name"), s.Name, wire.MaxName)
	}
	if mistake := mistyped.StrayCharacter(s.Group); mistake != "" {
		s.warn("%s %q %s; processes without that are another group", field("Group"), s.Group, mistake)
	}
	for _, label := range []struct{ field, value string }{{"Group", s.Group}, {"Zone", s.Zone}, {"Name", s.Name}} {
		if mistake := mistyped.Value(label.value); mistake != "" {
			s.warn("%s %q %s", field(label.field), label.value, mistake)
		}
	}
	if _, _, _, err := splitOwn(s.Bind); err != nil {
		errs.Invalid(field("Bind"), strconv.Quote(s.Bind), "%w", err)
	}
	if err := checkAdvertise(s.Advertise); err != nil {
		errs.Invalid(field("Advertise"), strconv.Quote(s.Advertise), "%w; name the address and port that other processes dial", err)
	}
	s.checkNumbers(errs, field)
	s.checkDataDir(errs, field("DataDir"))
	s.checkSecrets(errs, field)
}

func (c Config) checkPeers(errs *input.Errors, field func(string) string) {
	for i, list := range c.Peers {
		for _, peer := range discovery.SplitList(list) {
			if err := discovery.CheckPeer(peer); err != nil {
				errs.Invalid(fmt.Sprintf("%s[%d]", field("Peers"), i), strconv.Quote(peer), "%w; use the address or DNS name that other processes dial", err)
			}
		}
	}
}

// splitOwn parses Bind or Advertise. If network is valid, it stands in place of host.
func splitOwn(addr string) (host string, network netip.Prefix, port int, err error) {
	if discovery.IsNetwork(addr) {
		network, port, err = discovery.SplitNetwork(addr)
	} else {
		host, port, err = discovery.SplitAddr(addr)
	}
	return host, network, port, err
}

func checkAdvertise(addr string) error {
	switch _, network, port, err := splitOwn(addr); {
	case addr == "":
		return nil
	case err != nil:
		return err
	case len(addr) > wire.MaxAddr:
		return fmt.Errorf("it has more than %d bytes", wire.MaxAddr)
	case network.IsValid(): // only the port is known yet
		return discovery.Dialable(net.JoinHostPort("host", strconv.Itoa(port)))
	}
	return discovery.Dialable(addr)
}

func (s *settings) resolveName(errs *input.Errors) {
	if s.Name != "" {
		return
	}
	var err error
	s.hostname, err = os.Hostname()
	if err != nil {
		errs.Invalid("Config.Name", `""`, "the host has no name to use instead: %w; set Name", err)
		return
	}
	errs.CheckLabel("Config.Name from the host's name:", s.hostname, wire.MaxName-len("[]:65535"))
}

func (s *settings) resolveBind(ctx context.Context, errs *input.Errors, m discovery.Machine) {
	given := strconv.Quote(s.Bind)
	host, network, port, err := splitOwn(s.Bind)
	if err != nil {
		return // check has reported it
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	var ip netip.Addr
	if network.IsValid() {
		ip, err = m.AddrIn(network)
	} else {
		ip, err = m.BindAddr(ctx, host)
	}
	if err != nil {
		errs.Invalid("Config.Bind", given, "%w; use an IP address of this machine, or a network with one of them", err)
		return
	}
	if host != "" || network.IsValid() { // an empty host stays: it works with IPv4, IPv6 or both
		s.Bind = netip.AddrPortFrom(ip, uint16(port)).String()
	}
	authenticates := s.Secret != "" || len(s.Secrets) > 0 || s.TLS != nil
	if !discovery.Loopback(ip) && !authenticates && !s.Insecure {
		errs.Invalid("Config.Bind", given, "other machines can reach it and connections are not authenticated; bind to 127.0.0.1, "+
			"set Secret or TLS, or, if every program in the network may take every lock, set Insecure")
	}
	if s.Advertise != "" && (discovery.Loopback(ip) || !s.isLoopbackHere(ctx, m)) {
		return
	}
	if s.seeksOthers() {
		s.ip = ip
		return
	}
	s.ip, err = m.Advertised(ip)
	if err != nil && s.Advertise == "" {
		errs.Invalid("Config.Bind", given, "%w; set Advertise", err)
	}
	if discovery.Loopback(s.ip) && !s.setup.MeantAlone { // other machines may list this one
		s.ip = ip
	}
}

// resolveAdvertise replaces a network in Advertise with the machine's address in it.
func (s *settings) resolveAdvertise(errs *input.Errors, m discovery.Machine) {
	_, network, port, err := splitOwn(s.Advertise)
	if err != nil || !network.IsValid() {
		return
	}
	ip, err := m.AddrIn(network)
	if err != nil {
		errs.Invalid("Config.Advertise", strconv.Quote(s.Advertise), "%w; use the address that other processes dial, or a network with only that one", err)
		return
	}
	s.Advertise = netip.AddrPortFrom(ip, uint16(port)).String()
}

// checkDataDir rejects a path that would make a new directory beside the intended one, where the
// log would be lost with the container. A directory that exists stays in use.
func (s *settings) checkDataDir(errs *input.Errors, field string) {
	const checkVolume = "check that this directory is on the intended volume"
	for dir := filepath.Clean(s.DataDir); dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		name := filepath.Base(dir)
		mistake := mistyped.Directory(dir, s.DataDir)
		if mistake == "" {
			continue
		}
		if _, err := os.Stat(dir); err != nil {
			errs.Invalid(field, strconv.Quote(s.DataDir), "%q %s; correct the path, or create that directory if you mean it", name, mistake)
			return
		}
		s.warn("%s %q: %q %s; %s", field, s.DataDir, name, mistake, checkVolume)
	}
	isReported := mistyped.HasVariable(s.DataDir)
	if mistake := mistyped.Value(s.DataDir); mistake != "" && !isReported {
		s.warn("%s %q %s; %s", field, s.DataDir, mistake, checkVolume)
	}
}

func (s *settings) checkNumbers(errs *input.Errors, field func(string) string) {
	if s.Expect < 1 || s.Expect > maxExpect {
		errs.Invalid(field("Expect"), s.Expect, "it must be from 1 to %d; leave it out for 1, or with Peers or Discover for %d", maxExpect, defaultExpect)
	}
	if s.Voters < 1 || s.Voters > 7 || s.Voters%2 == 0 {
		errs.Invalid(field("Voters"), s.Voters, "it must be 1, 3, 5 or 7, because an even number tolerates no more failures; leave it out for %d", defaultVoters)
	}
	if s.SessionTTL < minSessionTTL || s.SessionTTL > maxSessionTTL {
		errs.Invalid(field("SessionTTL"), s.SessionTTL, "it must be from %v to %v; leave it out for %v", minSessionTTL, maxSessionTTL, defaultSessionTTL)
	}
	switch w := s.WitnessTimeout; {
	case w != 0 && s.Witness == nil:
		errs.Invalid(field("WitnessTimeout"), w, "it has no effect without a Witness; set Witness, or leave it out")
	case w != 0 && (w < witness.MinTimeout || w > witness.MaxTimeout):
		errs.Invalid(field("WitnessTimeout"), w, "it must be from %v to %v; leave it out for 2 SessionTTL", witness.MinTimeout, witness.MaxTimeout)
	}
	if s.Platform != nil && s.Witness == nil {
		errs.Invalid(field("Platform"), "set", "it has no effect without a Witness; set Witness, or leave it out")
	}
	if s.JoinTimeout < 0 {
		errs.Invalid(field("JoinTimeout"), s.JoinTimeout, "a timeout cannot be negative; leave it out for %v", defaultJoinTimeout)
	}
	if s.MaxState != 0 && s.MaxState < hostmemory.MinState {
		errs.Invalid(field("MaxState"), s.MaxState, "it counts bytes, and must be at least 1MiB; leave it out to follow the memory limit of the process")
	}
	if s.MaxPending < 1 || s.MaxPending > defaultMaxPending {
		errs.Invalid(field("MaxPending"), s.MaxPending, "it must be from 1 to %d; leave it out for %d", defaultMaxPending, defaultMaxPending)
	}
}

// checkSecrets checks Secret and Secrets. Its errors contain no secret. A secret keeps its exact
// bytes, because the other processes may have the same odd one.
func (s *settings) checkSecrets(errs *input.Errors, field func(string) string) {
	if s.Secret != "" {
		s.checkSecret(errs, field("Secret"), s.Secret)
	}
	for i, secret := range s.Secrets {
		entry := fmt.Sprintf("%s[%d]", field("Secrets"), i)
		s.checkSecret(errs, entry, secret)
		if parts := discovery.SplitList(secret); len(parts) > 1 && len(parts[0]) >= minSecret {
			s.warnOfSecret(entry, "looks like a list, but is one secret; give each secret an entry")
		}
	}
	if mistake := mistyped.SecretList(strings.Join(s.Secrets, ",")); mistake != "" {
		s.warnOfSecret(field("Secrets"), mistake)
	} else if s.secretsMayBeSplit && len(s.Secrets) > 1 {
		s.warnOfSecret(field("Secrets"), "may have the pieces of a secret with a comma; "+quoteEachSecret)
	}
	if len(s.Secrets) > maxSecrets {
		errs.Invalid(field("Secrets"), fmt.Sprintf("with %d", len(s.Secrets)), "there may be at most %d; leave out those that no process uses any more", maxSecrets)
	}
}

func (s *settings) checkSecret(errs *input.Errors, field, secret string) {
	const generate = "make one with: openssl rand -base64 32"
	n := utf8.RuneCountInString(secret)
	mistake := mistyped.Secret(secret)
	stray := mistyped.StrayCharacter(secret)
	length := fmt.Sprintf("of %d characters", n)
	switch {
	case n < minSecret && mistake != "":
		errs.Invalid(field, length, "it %s; a secret is random and has at least %d; "+generate, mistake, minSecret)
	case n < minSecret:
		errs.Invalid(field, length, "it must be random and have at least %d; "+generate, minSecret)
	case mistake != "":
		s.warnOfSecret(field, mistake+"; the whole text is the secret, and may be easy to guess")
	case stray != "":
		s.warnOfSecret(field, stray+", which is part of the secret; processes without that reject this one")
	}
}

// resolveSecrets builds the credentials from Secret, Secrets and TLS, unless there is an error.
func (s *settings) resolveSecrets(errs *input.Errors) {
	if len(*errs) > 0 {
		return
	}
	var secrets []string
	if s.Secret != "" {
		secrets = append(secrets, s.Secret)
	}
	secrets = append(secrets, s.Secrets...)
	var err error
	switch {
	case s.TLS != nil:
		s.Credentials, err = tls.FromTLS(s.TLS, secrets)
		if err != nil {
			errs.Invalid("Config.TLS", "is incomplete", "%w", err)
		}
	case len(secrets) > 0:
		s.Credentials, err = tls.FromSecrets(secrets)
		if err != nil {
			errs.Invalid("Config.Secret", "gives no keys", "%w", err)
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
		if err != nil {
			return false
		}
		ip, err := netip.ParseAddr(host)
		isLoopback := host == "localhost" || err == nil && discovery.Loopback(ip)
		return !isLoopback
	})
}

// startLog moves the log handler to its own goroutine, so that the handler may block and call the
// Cluster. It adds the group to each record, and logs the warnings. The caller must call endLog
// later.
func (s *settings) startLog() {
	if h := s.Logger.Handler(); h != slog.DiscardHandler {
		s.log = base.NewLogQueue(s.spawner, h.WithAttrs([]slog.Attr{slog.String("distlock", s.Group)}))
		s.Logger = s.log.Logger()
	}
	for _, mistake := range s.warnings {
		s.Logger.Warn("a setting is probably mistyped", "reason", mistake)
	}
}

// endLog waits up to logFlushTimeout until the handler has received the remaining records.
func (s *settings) endLog() {
	if s.log != nil {
		s.log.Close(logFlushTimeout)
	}
}

// logFlushTimeout limits how long a stopping Cluster waits for its logger. Config.Logger promises
// this value.
const logFlushTimeout = time.Second
