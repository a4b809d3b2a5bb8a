//go:build long

package world

const longTier = true
