package compat

import (
	"fmt"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// tooOld has releases that complete a handshake with the working tree, but are below
// wire.MinRevision: the oldest, the first with a witness, and the newest.
var tooOld = []string{"0dc3aab", "4798e0a", "f28536ae"}

// eachTooOld runs check with a release from tooOld and the working tree, in both orders.
func eachTooOld(t *testing.T, check func(t *testing.T, first, second *tree, s setup)) {
	t.Parallel()
	for _, release := range releasesThat(t, func(tr *tree) bool { return slices.Contains(tooOld, tr.name) }) {
		release.member(t) // a slow build must not run while the processes do
		working.member(t)
		var cases sync.WaitGroup // they mostly wait, so together they count as one parallel test
		for _, builds := range [][2]*tree{{release, working}, {working, release}} {
			for _, kind := range []string{"memory", "durable", "witness"} {
				if kind == "witness" && !release.hasWitness() {
					continue
				}
				cases.Go(func() {
					t.Run(builds[0].name+" then "+builds[1].name+","+kind, func(t *testing.T) {
						s := setup{ttl: updateTTL, durable: kind == "durable"}
						if kind == "witness" {
							s.witness = serveWitness(t)
						}
						check(t, builds[0], builds[1], s)
					})
				})
			}
		}
		cases.Wait()
	}
}

func TestTooOldNewcomerIsRefused(t *testing.T) {
	eachTooOld(t, func(t *testing.T, ofCluster, ofNewcomer *tree, s setup) {
		all := newMembers(t, "member-", 4, s)
		members, newcomer := all[:3], all[3]
		start(t, ofCluster, members...)
		held := members[1].lock("key=k")
		launch(t, ofNewcomer, newcomer)
		newcomer.await("the cause in a log", func() bool { return anyLogHas(all, "too old") })
		time.Sleep(3 * updateTTL)
		if request(http.MethodGet, newcomer.web, "/readyz").status == http.StatusOK {
			t.Error("the newcomer is ready")
		}
		members[1].call("unlock", held.query(), nil) // fails if the lock was lost
		awaitReady(members...)
	})
}

// An update that doesn't wait for readiness replaces two processes while the third holds a key.
func TestTooOldHolderGetsNoRival(t *testing.T) {
	eachTooOld(t, func(t *testing.T, from, to *tree, s setup) {
		history := newHistory(t)
		hold := "key=k&history=" + url.QueryEscape(history)
		members := leaderFirst(startCluster(t, from, 3, s))
		holder, rival := members[0], members[1]
		holder.call("hold", hold, nil)
		replace := func(m *member) {
			m.cmd.Process.Signal(syscall.SIGTERM)
			select {
			case <-m.ended:
			case <-time.After(2 * updateTTL):
				m.kill()
			}
			if m == holder { // a killed process can't record the end of its lock
				file := must(os.OpenFile(history, os.O_WRONLY|os.O_APPEND, 0))
				fmt.Fprintln(file, "end", m.name, "k 0")
				file.Close()
			}
			launch(t, to, m)
		}
		replace(members[1])
		replace(members[2])
		granted := make(chan struct{})
		go func() { // ends with the test
			for rival.try("hold", hold).status != http.StatusOK && t.Context().Err() == nil {
				time.Sleep(50 * time.Millisecond)
			}
			close(granted)
		}()
		time.Sleep(5 * updateTTL)
		t.Logf("with both builds: %q; the cause is logged: %t", read(history), anyLogHas(members, "too old"))
		replace(holder)
		if s.witness != nil && from.restoresLocks() && !from.writesPages() {
			rival.endWaitForBound() // each of the release's heartbeats has one
		}
		select {
		case <-granted:
		case <-time.After(patience / 2):
			if to == working { // the oldest releases can't read the working tree's log
				t.Error("the key isn't granted after the update")
			}
		}
		for _, fault := range checkHistory(read(history)) {
			t.Error(fault)
		}
	})
}

func anyLogHas(members []*member, text string) bool {
	return slices.ContainsFunc(members, func(m *member) bool { return strings.Contains(read(m.log), text) })
}
