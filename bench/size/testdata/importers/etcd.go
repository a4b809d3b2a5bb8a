package importer

import (
	"context"

	"go.etcd.io/etcd/client/v3/concurrency"
)

func Use(ctx context.Context, session *concurrency.Session) error {
	mutex := concurrency.NewMutex(session, "k")
	if err := mutex.Lock(ctx); err != nil {
		return err
	}
	return mutex.Unlock(ctx)
}
