//go:build long && unix

package main

import (
	"slices"
	"strings"
	"testing"

	"github.com/godistlock/distlock/internal/harness/testport"
)

func TestLongJobMovesOnSIGTERM(t *testing.T) {
	binds := testport.ServiceExample.Pick(t, 3)
	group := newGroup()
	var all []*service
	for _, bind := range binds {
		// A session that is not closed would keep the job for longer than the test waits.
		all = append(all, start(t, bind, group, "DISTLOCK_PEERS="+strings.Join(binds, ", ")+"\n", "DISTLOCK_SESSION_TTL=1m"))
	}
	for _, s := range all {
		s.awaitAnswer(t, "GET", s.admin+"/readyz", 200, "")
	}
	someoneSends := func() bool { return slices.ContainsFunc(all, (*service).sendsMail) }
	all[0].await(t, "the singleton runs", someoneSends)
	i := slices.IndexFunc(all, (*service).sendsMail)
	first := all[i]
	if all = slices.Delete(all, i, i+1); someoneSends() {
		t.Fatal("two processes send the mail")
	}
	first.terminate(t)
	all[0].await(t, "the singleton moves", someoneSends)
	for _, s := range all {
		s.awaitAnswer(t, "POST", s.shop+"/order", 200, "sold under fence")
	}
}
