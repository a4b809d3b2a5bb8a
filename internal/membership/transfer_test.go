package membership

import (
	"log/slog"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/sim/virtualtime"
)

// A leadership transfer can hang forever (hashicorp/raft #696).
func TestHandOverIsBounded(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		n := &Manager{ctx: t.Context(), cfg: Config{Logger: slog.New(slog.DiscardHandler)}}
		never := make(chan struct{})
		defer close(never)
		began := time.Now()
		inTime := n.handOver(transferTimeout, func() error {
			<-never
			return nil
		})
		if took := time.Since(began); inTime || took != transferTimeout {
			t.Errorf("waited %s; the limit is %s", took, transferTimeout)
		}
	})
}
