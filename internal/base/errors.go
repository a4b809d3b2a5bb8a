package base

import (
	"errors"
	"fmt"
)

// The sentinel errors of the public API. Package distlock documents them.
var (
	ErrBusy        = errors.New("the key is busy")
	ErrHeld        = error(heldError{})
	ErrUnlocked    = errors.New("unlocked")
	ErrExpired     = errors.New("expired")
	ErrForced      = errors.New("forced to unlock")
	ErrMoved       = errors.New("moved to another holder")
	ErrSessionLost = errors.New("session lost")
	ErrNotHeld     = errors.New("not held")
	ErrNoQuorum    = errors.New("no quorum")
	ErrDeadlock    = errors.New("deadlock")
	ErrStaleFence  = errors.New("stale fence")
	ErrLeaving     = errors.New("leaving")
	ErrClosed      = errors.New("closed")
	ErrInvalid     = errors.New("invalid")
	ErrLimit       = errors.New("limit reached")
	ErrNameTaken   = errors.New("name taken by a living process")
)

// OvertakenError is an ErrStaleFence caused by a newer token for the same key. It isn't used when a
// guard rejects a token for being below the floor, which is the minimum token for all keys whose
// own token is no longer stored.
//
// Frozen: published versions of redisfence and s3fence construct it, so keep its fields too.
type OvertakenError struct {
	// Key is the lock's key. It is "" for a store that only knows its own identifiers, such as object
	// names, in which case the fencing token alone identifies the lock.
	Key             string
	Fence, Admitted uint64
}

func (e *OvertakenError) Error() string {
	text := fmt.Sprintf("%v: fence %d, and %d was admitted", ErrStaleFence, e.Fence, e.Admitted)
	if e.Key == "" {
		return text
	}
	return fmt.Sprintf("key %q: %s", e.Key, text)
}

// Unwrap returns ErrStaleFence.
func (*OvertakenError) Unwrap() error { return ErrStaleFence }

// heldError is the type of ErrHeld. It matches ErrBusy without repeating that error's message.
type heldError struct{}

func (heldError) Error() string { return "held by another" }

// Is makes errors.Is(ErrHeld, ErrBusy) true.
func (heldError) Is(target error) bool { return target == ErrBusy }
