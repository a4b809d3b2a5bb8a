package raftfsm

import (
	"strconv"
	"testing"
)

// Snapshots store the text of a failure, so it must be the same in all releases.
func TestAppendQuoteEqualsStrconv(t *testing.T) {
	for c := range 256 {
		for _, text := range []string{string([]byte{'a', byte(c)}), string(rune(c))} {
			if got, want := string(appendQuote([]byte("x"), text)), "x"+strconv.Quote(text); got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
	}
}
