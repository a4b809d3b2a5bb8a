package importer

import (
	"testing"

	"github.com/godistlock/distlock/distlocktest"
)

func Use(t *testing.T) error {
	lock, err := distlocktest.NewLocker(t).Lock(t.Context(), "k")
	if err != nil {
		return err
	}
	return lock.Unlock(t.Context())
}
