package main

import (
	"context"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/godistlock/distlock"
)

// kinds lists the kinds of locks; load.Kind is an index into it. Each caller uses its own keys
// unless the field one is set.
var kinds = []struct {
	name string
	keys int // keys per lock
	opts []distlock.LockOption
	one  bool // all callers take the same key
}{
	{name: "exclusive", keys: 1},
	{name: "shared", keys: 1, opts: []distlock.LockOption{distlock.Shared()}},
	{name: "2 of 4 units", keys: 1, opts: []distlock.LockOption{distlock.Limit(4), distlock.Weight(2)}},
	{name: "2 keys at once", keys: 2},
	{name: "TTL, value and caller", keys: 1, opts: []distlock.LockOption{
		distlock.TTL(time.Minute), distlock.Value(make([]byte, 64)), distlock.Caller(),
	}},
	{name: "detached", keys: 1, opts: []distlock.LockOption{distlock.Detached(time.Minute)}},
	{name: "one key, exclusive", keys: 1, one: true},
	{name: "one key, shared", keys: 1, opts: []distlock.LockOption{distlock.Shared()}, one: true},
	{name: "one key, 64 units", keys: 1, opts: []distlock.LockOption{distlock.Limit(64)}, one: true},
}

// lock takes the caller's lock number i, of the kind that the load specifies.
func (c *caller) lock(ctx context.Context, i int) (*distlock.Lock, error) {
	if c.load.Accounts > 0 {
		return c.transfer(ctx)
	}
	k := kinds[c.load.Kind]
	key := c.key(i)
	if k.one {
		key = "one"
	}
	if k.keys == 1 {
		return c.cluster.Lock(ctx, key, k.opts...)
	}
	keys := make([]string, k.keys)
	for n := range keys {
		keys[n] = key + "-" + strconv.Itoa(n)
	}
	return c.cluster.LockAll(ctx, keys, k.opts...)
}

// transfer locks one random account, or two different ones at once.
func (c *caller) transfer(ctx context.Context) (*distlock.Lock, error) {
	account := func(n int) string { return "account-" + strconv.Itoa(n%c.load.Accounts) }
	n := rand.IntN(c.load.Accounts)
	if c.load.Keys == 1 {
		return c.cluster.Lock(ctx, account(n))
	}
	return c.cluster.LockAll(ctx, []string{account(n), account(n + 1 + rand.IntN(c.load.Accounts-1))})
}
