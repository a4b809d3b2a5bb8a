package backend

import (
	"context"
	"time"

	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/leader"
)

// prefixesFor is how long we cache the list of key prefixes that use the most memory. Computing it
// visits every lock.
const prefixesFor = 10 * time.Second

func memoryFacts(term *leader.Term) diagnose.Memory {
	use := term.Memory()
	m := diagnose.Memory{Member: use.Member, Used: use.Used, Limit: use.Limit}
	m.RefusesDetached, m.RefusesAll = term.Refuses()
	return m
}

// addPrefixes sets m.Prefixes to the key prefixes that use the most memory. It does nothing unless
// memory is near its limit, since only then does the dashboard show them.
func (b *Backend) addPrefixes(ctx context.Context, term *leader.Term, m *diagnose.Memory) {
	if !m.IsNearLimit() {
		return
	}
	// If ctx is done first, the finding simply omits the prefixes.
	m.Prefixes, _ = b.prefixes.get(ctx, func() ([]diagnose.Prefix, error) {
		return diagnose.LargestPrefixes(term.View().EachRequestSize), nil
	})
}
