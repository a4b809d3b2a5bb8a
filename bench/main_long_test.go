//go:build long

package main

import "testing"

func TestLongOtherPartsPrintFullTables(t *testing.T) {
	want := map[string]int{
		"Heap of an in-memory cluster that locks and frees 2,000 keys":    1 + 3,
		"A durable cluster restarts with 2,000 held locks":                1 + 1,
		"Memory after 2,000 locks with a value of 4 KiB":                  1 + 2*3,
		"Lock and Unlock of each kind, in memory, taken by a follower":    1 + len(kinds),
		"Locks of random keys out of 700, in memory, taken by a follower": 1 + 2,
		"A fleet starts": 1 + 2, "A fleet idles for 100ms": 1 + 2*2, "The leader of a fleet is killed": 1 + 2,
		"Latency while one member floods the cluster (4 callers against 64)": 1 + 2*4*2, "With and without a secret, medians of alternating rounds": 1 + 2*2,
		"With and without a witness, medians of alternating rounds": 1 + 2*2, "From SIGKILL of the leader to the next grant, with and without a witness": 1 + 2,
		"One caller in a follower, durable, medians of alternating rounds": 1 + 3, "From SIGKILL of a waiter to the next grant of its key, durable": 1 + 2,
	}
	// The parts secret and witness, the survivors of the fleets, and the part transfers.
	profiles := 4*throughputProfiles + 3*(3+7+7) + 2*3*3
	checkRun(t, "memory,kinds,transfers,fleet,flood,secret,witness,values,restart,onecaller,deadwaiter", want, profiles)
}
