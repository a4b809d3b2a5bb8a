package base

import (
	"math/rand/v2"
	"time"
)

// Jitter returns a random duration in [0, limit). Unlike rand.N, which would panic, it returns 0 if
// limit isn't positive.
func Jitter(limit time.Duration) time.Duration {
	if limit <= 0 {
		return 0
	}
	return rand.N(limit)
}
