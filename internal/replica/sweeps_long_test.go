//go:build long

package replica

import "testing"

// Each of these tests has more seeds or larger sizes in the long tier; see package testseed.

func TestLongRaftSurvivesEveryFailingOperation(t *testing.T) {
	TestRaftSurvivesEveryFailingOperation(t)
}

func TestLongParallelWritesSurvivePowerLoss(t *testing.T) { TestParallelWritesSurvivePowerLoss(t) }

func TestLongRequestsPass(t *testing.T) { TestRequestsPass(t) }
