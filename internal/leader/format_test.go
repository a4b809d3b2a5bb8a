package leader

import (
	"testing"

	"github.com/godistlock/distlock/internal/sim/virtualtime"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

func TestFormatOnlyRisesIfEveryServerReadsIt(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		const next = wire.Format + 1
		_, term := newFakeCluster(t)
		if got := term.View().Format(); got != wire.MinFormat {
			t.Errorf("a new cluster's log has format %d, want %d", got, wire.MinFormat)
		}
		if !term.TryFormat(wire.MinFormat) {
			t.Error("TryFormat(MinFormat) = false, want true without asking the servers")
		}
		if term.TryFormat(next) || !term.StillWrites(wire.MinFormat) {
			t.Errorf("the term writes format %d although a server can't read it", term.Format())
		}
		term.cfg.ServersRead = func(_ *Term, format uint64) bool { return format <= next }
		if !term.TryFormat(next) || term.StillWrites(wire.MinFormat) {
			t.Errorf("the term writes format %d, want %d", term.Format(), next)
		}
		if !term.TryFormat(wire.MinFormat) || term.Format() != next {
			t.Errorf("the term went back to format %d, want %d", term.Format(), next)
		}
	})
}

func TestTermContinuesTheFormatOfTheLog(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		_, term := newFakeTerm(t)
		for ofLog, want := range map[uint64]uint64{1: wire.MinFormat, wire.Format + 1: wire.Format + 1} {
			if term.continueFormat(ofLog); term.Format() != want {
				t.Errorf("after a log in format %d, the term writes %d, want %d", ofLog, term.Format(), want)
			}
		}
	})
}

// No server is known to read a later format here, as when one is missing from gossip.
func TestRestoringLocksNeedsNoNewFormat(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		if _, term := newFakeCluster(t); !term.TryFormat(raftfsm.StandInVersion) {
			t.Errorf("the term writes format %d, want at least %d", term.Format(), raftfsm.StandInVersion)
		}
	})
}
