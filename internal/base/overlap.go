package base

import "context"

type earlierCallsKey struct{}

// WithEarlierCalls returns a context for a call to the witness store that may overlap the caller's
// earlier calls. count must return how many of those are still running.
func WithEarlierCalls(ctx context.Context, count func() int) context.Context {
	return context.WithValue(ctx, earlierCallsKey{}, count)
}

// EarlierCalls returns how many of the caller's earlier store calls are still running, or 0 if ctx
// didn't come from WithEarlierCalls.
func EarlierCalls(ctx context.Context) int {
	if count, ok := ctx.Value(earlierCallsKey{}).(func() int); ok {
		return count()
	}
	return 0
}
