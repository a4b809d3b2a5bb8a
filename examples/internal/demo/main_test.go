package demo

import (
	"os"
	"testing"
)

// playDemo is the environment variable that makes the test binary run the demo. Tests can then
// start real processes without a build.
const playDemo = "DISTLOCK_TEST_PLAY_DEMO"

func TestMain(m *testing.M) {
	if os.Getenv(playDemo) != "" {
		os.Exit(Main())
	}
	os.Exit(m.Run())
}
