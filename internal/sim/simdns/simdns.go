// Package simdns simulates a name server that can be slow or down. It sends no packets and only
// blocks on timers, so it works in testing/synctest's virtual time.
package simdns

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/transport/discovery"
)

// Trouble is a way in which DNS can fail.
type Trouble string

const (
	Slow    Trouble = "is slow"          // lookups succeed after SlowLookup
	Silent  Trouble = "does not respond" // lookups time out after twice that long
	Failing Trouble = "returns SERVFAIL" // lookups fail immediately
	// FailingDomain makes lookups report "no such host", as Go's resolver does if the search domain
	// that a name needs fails.
	FailingDomain Trouble = "returns SERVFAIL for the search domain"
)

// SlowLookup is how long a typical resolver takes if its first name server is down.
const SlowLookup = 5 * time.Second

// Server is a discovery.Resolver that answers from Zone. It is safe for concurrent use.
type Server struct {
	Zone discovery.Resolver // the records, such as a fixture.Resolver

	mu      sync.Mutex // guards the fields below
	trouble Trouble
	until   time.Time
}

// Disturb applies trouble to the lookups that start within d. It replaces any earlier trouble, and
// doesn't block.
func (s *Server) Disturb(trouble Trouble, d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.trouble, s.until = trouble, time.Now().Add(d)
}

// LookupNetIP implements discovery.Resolver.
func (s *Server) LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error) {
	if err := s.query(ctx, host); err != nil {
		return nil, err
	}
	return s.Zone.LookupNetIP(ctx, network, host)
}

// LookupSRV implements discovery.Resolver.
func (s *Server) LookupSRV(ctx context.Context, service, proto, name string) (string, []*net.SRV, error) {
	if err := s.query(ctx, name); err != nil {
		return "", nil, err
	}
	return s.Zone.LookupSRV(ctx, service, proto, name)
}

// query blocks for as long as a lookup of name takes. Its errors are those of a *net.Resolver.
func (s *Server) query(ctx context.Context, name string) error {
	switch s.currentTrouble() {
	case Slow:
		return wait(ctx, name, SlowLookup)
	case Silent:
		if err := wait(ctx, name, 2*SlowLookup); err != nil {
			return err
		}
		return &net.DNSError{Err: "i/o timeout", Name: name, IsTimeout: true, IsTemporary: true}
	case Failing:
		return &net.DNSError{Err: "server misbehaving", Name: name, IsTemporary: true}
	case FailingDomain:
		return &net.DNSError{Err: "no such host", Name: name, IsNotFound: true}
	}
	return nil
}

// currentTrouble returns "" if the server is healthy.
func (s *Server) currentTrouble() Trouble {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Now().Before(s.until) {
		return s.trouble
	}
	return ""
}

func wait(ctx context.Context, name string, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return &net.DNSError{Err: ctx.Err().Error(), Name: name, UnwrapErr: ctx.Err()}
	}
}
