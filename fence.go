package distlock

import (
	"context"
	"fmt"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/inflight"
	"github.com/godistlock/distlock/internal/memoryguard"
)

// Fence is a fencing token. Tokens increase monotonically with every grant in a cluster. They are
// below 2^53, so they fit in a signed 64-bit column or a JSON number. Zero is never a valid token.
//
// Tokens keep increasing even if a new cluster replaces one that lost its state. With a Witness,
// the record guarantees this. Otherwise the new cluster starts from the Unix time in microseconds,
// so wall clocks must have been less than SessionTTL apart for ten minutes. A leader whose clock is
// ahead moves the tokens ahead permanently. See the [limits].
//
// [limits]: https://github.com/godistlock/distlock/blob/main/docs/guarantees.md#known-limits
type Fence uint64

// Guard protects a resource from holders that have lost their lock. It tracks the highest fencing
// token admitted for each key and rejects lower ones. It never contacts the cluster, so it admits a
// stale token until it sees a newer one.
//
// Call Admit for each key that you access, before you read and again with the write. Do that second
// call and the write under one mutex or in one transaction, or a slow write can land after a newer
// holder's. Requests under the same lock share a token, so a guard does not order them.
//
// Authenticate clients before calling Admit, because one high token can lock everyone else out.
//
// Guards are designed for exclusive locks. The manual lists your [duties], and alternatives for
// [shared locks] and semaphores.
//
// [duties]: https://github.com/godistlock/distlock/blob/main/docs/guarantees.md#rule-2-use-a-guard
// [shared locks]: https://github.com/godistlock/distlock/blob/main/docs/fencing.md#shared-locks
type Guard interface {
	// Admit returns an error matching ErrStaleFence if a higher token has been admitted for key. Equal
	// tokens are admitted, so a holder can write more than once.
	Admit(ctx context.Context, key string, fence Fence) error
}

// NewGuard returns an in-memory Guard that never blocks. Its errors match ErrStaleFence, ErrInvalid
// (missing token or key), ErrLimit (key too long) or the context's error.
//
// The guard only knows the tokens that this process has seen since it started. Use StoredGuard or
// SQLGuard if the resource outlives the process, or if several processes serve it.
//
// It uses at most 64 MiB, enough for about 360,000 keys of 20 bytes. After evicting a key, it
// rejects older tokens for unknown keys with the same prefix, so their holders must reacquire their
// locks. A prefix ends at one of the first 16 "/" or ":" separators. A client restricted to keys
// such as "user:alice:…" therefore cannot lock out users of other keys.
func NewGuard() Guard { return &memoryGuard{fences: memoryguard.New(guardMemory)} }

const guardMemory = 64 << 20 // bytes

type memoryGuard struct {
	inflight.Tracker // shared by every RequireFence that uses this guard
	fences           *memoryguard.Guard
}

func (g *memoryGuard) Admit(ctx context.Context, key string, fence Fence) error {
	if err := checkAdmit(ctx, key, fence); err != nil {
		return err
	}
	if g.fences.Admit(key, uint64(fence)) {
		return nil
	}
	if admitted := g.fences.Admitted(key); admitted > uint64(fence) {
		return &base.OvertakenError{Key: key, Fence: uint64(fence), Admitted: admitted}
	}
	return fmt.Errorf("key %q: %w: fence %d is older than an admitted or evicted fence", key, ErrStaleFence, fence)
}

// maxFence is the highest token that a JSON number can represent exactly.
const maxFence = 1<<53 - 1

func checkAdmit(ctx context.Context, key string, fence Fence) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if fence == 0 || fence > maxFence {
		return fmt.Errorf("%w fence %d: must be between 1 and %d", ErrInvalid, fence, uint64(maxFence))
	}
	return checkKey(key)
}

// FenceStore provides durable storage for a StoredGuard.
type FenceStore interface {
	// Raise stores fence for key unless a higher token is already stored, and returns the resulting
	// value. The update must be atomic, and durable by the time Raise returns.
	Raise(ctx context.Context, key string, fence Fence) (Fence, error)
}

// StoredGuard returns a Guard backed by s. It is safe only if Raise is atomic across all processes
// that share the store. Admit blocks on Raise and wraps its error.
func StoredGuard(s FenceStore) Guard { return &storedGuard{store: s} }

type storedGuard struct {
	inflight.Tracker // shared by every RequireFence that uses this guard
	store            FenceStore
}

func (g *storedGuard) Admit(ctx context.Context, key string, fence Fence) error {
	if err := checkAdmit(ctx, key, fence); err != nil {
		return err
	}
	stored, err := g.store.Raise(ctx, key, fence)
	switch {
	case err != nil:
		return fmt.Errorf("key %q: store fencing token: %w", key, err)
	case stored > fence:
		return &base.OvertakenError{Key: key, Fence: uint64(fence), Admitted: uint64(stored)}
	case stored < fence:
		return fmt.Errorf("key %q: broken FenceStore: Raise returned %d, want at least %d", key, stored, fence)
	}
	return nil
}

// ParseFence parses a decimal number between 1 and 2^53-1 as formatted by strconv.FormatUint, with
// no sign, spaces or leading zeros. Any error matches ErrInvalid.
func ParseFence(text string) (Fence, error) {
	if len(text) == 0 || len(text) > len("9007199254740991") || text[0] == '0' {
		return 0, errFenceText
	}
	var fence Fence
	for i := range len(text) {
		d := text[i] - '0'
		if d > 9 {
			return 0, errFenceText
		}
		fence = 10*fence + Fence(d)
	}
	if fence > maxFence {
		return 0, errFenceText
	}
	return fence, nil
}

var errFenceText = fmt.Errorf("%w fence: must be a plain decimal number between 1 and %d", ErrInvalid, uint64(maxFence))
