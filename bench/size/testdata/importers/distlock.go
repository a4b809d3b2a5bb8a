// Each file in this directory is an application's package with one function that uses a lock.
package importer

import (
	"context"

	"github.com/godistlock/distlock"
)

func Use(ctx context.Context, locker distlock.Locker) error {
	lock, err := locker.Lock(ctx, "k")
	if err != nil {
		return err
	}
	return lock.Unlock(ctx)
}
