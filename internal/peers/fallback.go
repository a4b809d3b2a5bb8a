package peers

import "context"

type noFallbackKey struct{}

// WithoutFallback returns a context for a dial that tests an advertised address. If the address has
// a host name that doesn't resolve, the dial fails instead of using the IP address that gossip has.
func WithoutFallback(ctx context.Context) context.Context {
	return context.WithValue(ctx, noFallbackKey{}, true)
}

// AllowsFallback reports whether a dial with ctx may use the IP address that gossip has.
func AllowsFallback(ctx context.Context) bool { return ctx.Value(noFallbackKey{}) == nil }
