package jobs_test

import (
	"testing"

	_ "github.com/godistlock/distlock/internal/harness/fatalpanics"
	"github.com/godistlock/distlock/internal/sim/virtualtime"
)

func TestMain(m *testing.M) { virtualtime.Main(m) }
