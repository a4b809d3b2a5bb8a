package state

import (
	"testing"

	"github.com/godistlock/distlock/internal/test/wiretest"
	"github.com/godistlock/distlock/internal/wire"
)

func TestGoodbyesCanGrow(t *testing.T) {
	var set IDSet
	set.Add(wire.UUID{1}, wire.UUID{2})
	wiretest.CheckGrows(t, set.Encode(), "l", DecodeGoodbyes)
}
