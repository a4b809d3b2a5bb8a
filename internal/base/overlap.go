package base

import "context"

type earlierCallsKey struct{}

// WithEarlierCalls returns a context that lets a witness store find out, through EarlierCalls, how
// many of the caller's earlier calls are still running. The count function must return that number.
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
