package compat

import (
	"net/url"
	"strings"
	"sync"
	"testing"
)

// A memory cluster with a witness loses its majority in the middle of an update.
func TestTakeoverDuringUpdate(t *testing.T) {
	mixedWithLatest(t, func(t *testing.T, release *tree) {
		var cases sync.WaitGroup // they mostly wait, so together they count as one parallel test
		defer cases.Wait()
		for _, builds := range [][2]*tree{{release, working}, {working, release}} {
			cases.Go(func() {
				t.Run(builds[0].name+" takes over", func(t *testing.T) { takeOverFrom(t, builds[0], builds[1]) })
			})
		}
	})
}

// takeOverFrom leaves one voter as the only candidate. The other build has written the record, has
// a client that holds a lock, and joins the next cluster.
func takeOverFrom(t *testing.T, ofCandidate, ofOthers *tree) {
	w, history := serveWitness(t), newHistory(t)
	members, hold := newMembers(t, "member-", 4, setup{ttl: updateTTL, witness: w}), "key=k&history="+url.QueryEscape(history)
	lost, candidate, holder := members[:2], members[2], members[3]
	holder.args = append(holder.args, "-novote")
	launch(t, ofCandidate, candidate)
	start(t, ofOthers, lost[0], lost[1], holder)
	awaitReady(candidate)
	if leaderFirst(members[:3])[0] == candidate { // only after a stall of the machine
		candidate.kill()
		start(t, ofCandidate, candidate)
		leaderFirst(members[:3])
	}
	holder.call("hold", hold, nil)
	for _, m := range lost {
		m.kill()
	}
	was := w.record()

	candidate.await("the takeover", func() bool { return w.record().Cluster != was.Cluster })
	awaitReady(candidate)
	candidate.call("hold", hold, nil)
	start(t, ofOthers, lost...)
	awaitReady(holder)
	leaderFirst(members[:3])
	holder.wantHeld("k")
	if next := lost[0].lock("key=next"); next.Fence <= fence(was.Ceiling) {
		t.Errorf("the fence %d follows the ceiling %d", next.Fence, was.Ceiling)
	}
	if r := w.record(); r.Takeovers != was.Takeovers+1 {
		t.Errorf("the record was %+v, and is %+v", was, r)
	}
	if grants := strings.Count(read(history), "begin "); grants != 2 {
		t.Errorf("the history has %d grants", grants)
	}
	for _, fault := range checkHistory(read(history)) {
		t.Error(fault)
	}
}

// An update has brought today's build together with a witness, and is undone. Then the release adds
// the witness itself. The detached locks of the stock show that it is the same cluster throughout.
func TestRollbackReleasesWitness(t *testing.T) {
	mixedWithLatest(t, func(t *testing.T, release *tree) {
		w := serveWitness(t)
		u := &update{t: t, members: startCluster(t, working, 3, setup{ttl: updateTTL, witness: w}), history: newHistory(t)}
		u.load(u.members...)
		before, first := newStock(u.members[0], "before/"), w.record()
		rollWith := func(witnessURL, prefix string) {
			order := leaderFirst(u.members)
			for i, m := range []*member{order[1], order[0], order[2]} {
				// One process without a witness may be a mistake. The leader releases the witness when a
				// second voter leaves.
				u.staysClient = witnessURL == "" && i == 0
				u.lacksStorage = witnessURL == ""
				m.args = append(m.args, "-witness", witnessURL)
				u.replace(m, release, prefix+m.name+"/")
			}
		}
		rollWith("", "without/")
		if r := w.record(); !r.Released || r.Cluster != "" {
			t.Fatalf("the record is not released: %+v", r)
		}
		rollWith(w.url, "with/")
		u.members[0].await("the cluster in the record", func() bool { return w.record().Cluster != "" })
		u.wantRecordKept(w, first)
		before.use(u.members[0])
		for _, fault := range checkHistory(read(u.history)) {
			t.Error(fault)
		}
	})
}
