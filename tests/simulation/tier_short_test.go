//go:build !long

package simulation_test

const longTier = false
