package importer

import (
	"context"

	"github.com/go-redsync/redsync/v4"
)

func Use(ctx context.Context, locks *redsync.Redsync) error {
	mutex := locks.NewMutex("k")
	if err := mutex.LockContext(ctx); err != nil {
		return err
	}
	_, err := mutex.UnlockContext(ctx)
	return err
}
