//go:build long

package store

import "testing"

// Each of these tests has more seeds or larger sizes in the long tier; see package testseed.

func TestLongStoreSurvivesPowerLoss(t *testing.T) { TestStoreSurvivesPowerLoss(t) }

func TestLongFlippedBytes(t *testing.T) { TestFlippedBytes(t) }

func TestLongKilledProcessLeavesASoundLog(t *testing.T) { TestKilledProcessLeavesASoundLog(t) }

func TestLongTruncatedValuesAreIncomplete(t *testing.T) { TestTruncatedValuesAreIncomplete(t) }

func TestLongAbandonNeverAllowsTwoHolders(t *testing.T) { TestAbandonNeverAllowsTwoHolders(t) }
