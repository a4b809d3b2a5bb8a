//go:build long

package main

import "testing"

func TestLongOtherPartsPrintFullTables(t *testing.T) {
	want := map[string]int{
		"Heap of an in-memory cluster that locks and frees 2,000 keys":   1 + 3,
		"A durable cluster restarts with 2,000 held locks":               1 + 1,
		"Memory after 2,000 locks with a value of 4 KiB":                 1 + 2*3,
		"Lock and Unlock of each kind, in memory, taken by a follower":   1 + len(kinds),
		"From SIGKILL of a waiter to the next grant of its key, durable": 1 + 2,
	}
	checkRun(t, "memory,kinds,values,restart,deadwaiter", want)
}
