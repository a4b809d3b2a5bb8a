package distlock

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/config"
	"github.com/godistlock/distlock/internal/transport/discovery"
)

// settings is a validated Config with its defaults. The host in Bind is the IP address that was
// validated. Name and Advertise are complete only after setPort.
type settings struct {
	Config
	config.Resolved
	log *base.LogQueue // set by startLog; nil if nothing is logged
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

// resolve applies the defaults and validates the result; see config.Resolve.
func (c Config) resolve(ctx context.Context, m discovery.Machine) (*settings, error) {
	c = c.withDefaults()
	r, err := config.Resolve(ctx, m, config.Input{
		Name: c.Name, Group: c.Group, Bind: c.Bind, Advertise: c.Advertise, Peers: c.Peers,
		Expect: c.Expect, Voters: c.Voters, MaxPending: c.MaxPending, SessionTTL: c.SessionTTL, JoinTimeout: c.JoinTimeout,
		Secret: c.Secret, Secrets: c.Secrets, TLS: c.TLS, Insecure: c.Insecure,
	})
	if err != nil {
		return nil, err
	}
	c.Bind = r.Listen
	return &settings{Config: c, Resolved: r}, nil
}

// setPort sets the defaults that depend on the bound port.
func (s *settings) setPort(port int) {
	setDefault(&s.Name, net.JoinHostPort(s.Hostname, strconv.Itoa(port)))
	setDefault(&s.Advertise, netip.AddrPortFrom(s.IP, uint16(port)).String())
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
