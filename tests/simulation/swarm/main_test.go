package swarm

import (
	"testing"

	"github.com/godistlock/distlock/tests/simulation/world"
)

func TestMain(m *testing.M) { world.Main(m) }
