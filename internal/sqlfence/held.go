package sqlfence

import "context"

// The table can't always tell that a lock has ended. Shared holders store no token, the next holder
// may not have used the guard yet, and a table that was restored or recreated has forgotten some.
// Adopt also keeps the token while a voter runs an older release. A guard that is given the lock
// therefore checks the lock too.
//
// Invariant: if the lock is still held once its rows are locked, every later exclusive holder is
// admitted after this transaction has finished, whatever tokens the table has. Shared holders don't
// wait for the rows, so the second check keeps them from reading under an open write, except during
// the commit itself.

// Lock is a *distlock.Lock.
type Lock interface{ Key() string }

// CheckHeld returns an error unless l is still held exclusively. Package distlock sets it once
// during initialization. It lets adapters in other modules share the check without a public method
// on distlock.Lock.
var CheckHeld func(ctx context.Context, l Lock) error

// WhileHeld calls fn if l is held, and returns nil only if l is still held afterwards. Call it
// between AdmitManaged and the commit.
//
// Frozen: published versions of pgxfence use it.
func WhileHeld(ctx context.Context, l Lock, fn func() error) error {
	if err := CheckHeld(ctx, l); err != nil {
		return err
	}
	if err := fn(); err != nil {
		return err
	}
	return CheckHeld(ctx, l)
}
