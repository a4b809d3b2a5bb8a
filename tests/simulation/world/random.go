package world

import (
	"math/rand/v2"
	"time"
)

// RandFor returns a random source derived from the seed, for one worker of one member.
func (w *World) RandFor(member, worker int) *rand.Rand {
	return rand.New(rand.NewPCG(w.Seed, uint64(1000*member+worker+1)))
}

// RandomDuration returns a random duration up to most, rounded to milliseconds.
func RandomDuration(rng *rand.Rand, most time.Duration) time.Duration {
	return time.Duration(rng.Int64N(int64(most))).Round(time.Millisecond)
}

// OneIn returns true with probability 1/n.
func OneIn(rng *rand.Rand, n int) bool { return rng.IntN(n) == 0 }

// OneOf returns a random element of choices.
func OneOf[T any](rng *rand.Rand, choices ...T) T { return choices[rng.IntN(len(choices))] }

// SleepUpTo sleeps for a random duration shorter than most.
func SleepUpTo(rng *rand.Rand, most time.Duration) {
	time.Sleep(time.Duration(rng.Int64N(int64(most))))
}
