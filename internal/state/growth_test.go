package state

import (
	"testing"

	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/tests/harness/wiretest"
)

func TestGoodbyesCanGrow(t *testing.T) {
	var set IDSet
	set.Add(wire.UUID{1}, wire.UUID{2})
	wiretest.CheckGrows(t, set.Encode(), "l", DecodeGoodbyes)
}
