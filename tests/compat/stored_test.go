package compat

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	witnessrecord "github.com/godistlock/distlock/internal/bootstrap/witness"
	"github.com/godistlock/distlock/raftfsm"
)

// The directory testdata/RELEASE has data that a release with a witness has written:
//
//	datadirs.tar.gz      the DataDirs of three killed voters, each with a snapshot and a log tail
//	record-durable.json  the witness's record of that cluster
//	record-memory.json   the witness's record of a killed cluster in memory
//	record-ended.json    the record after a clean end, with saved jobs; v0.2.0 has none
//	record-crashed.json  the last heartbeat of a killed cluster, with a failed job and crash counts;
//	                     from v1.0.0-rc.3 on
//	told.json            what the release has told its callers
//
// Never change these files. Only a new release adds a directory:
//
//	go -C tests/compat test -run TestStoredData -store RELEASE .
var storeRelease = flag.String("store", "", "a release that writes its directory in testdata")

// The stored data names these addresses, and the processes dial them. So they are outside of ports.
var (
	storedVoters = []string{"127.0.0.1:3990", "127.0.0.1:3991", "127.0.0.1:3992"}
	storedMemory = []string{"127.0.0.1:3993"} // the records in recordsDir have the next two
)

type told struct {
	InSnapshot, InTail         *stock
	JobsInSnapshot, JobsInTail *pausedJobs
	LastFence                  fence // only the counter remembers it

	Retries    []pendingRetry // in the snapshot and in the tail; v0.2.0 has none
	SavedJobs  *pausedJobs    // in record-ended.json
	SavedRetry pendingRetry   // likewise

	Ended []string // keys whose locks Extend has ended; from v0.4.0 on
}

// The subtests of one kind run one at a time, because they have the same addresses.
func TestStoredData(t *testing.T) {
	t.Parallel()
	if *storeRelease != "" {
		writeStoredData(t, *storeRelease)
	}
	dirs := slices.DeleteFunc(must(filepath.Glob("testdata/*")), func(dir string) bool { return dir == recordsDir })
	for _, name := range []string{"4798e0a", "e7b3aaa7", "dcdfb27b", "5c2c4a1c", "dc2db6e0", "bdf663bf", "05b1761d", "20803dec"} {
		if !slices.Contains(dirs, filepath.Join("testdata", name)) {
			t.Fatalf("the data of %s is not among %q", name, dirs)
		}
	}
	check := func(kind string, dirs []string, open func(*testing.T, string)) {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			for _, dir := range dirs {
				t.Run(filepath.Base(dir), func(t *testing.T) { open(t, dir) })
			}
		})
	}
	savesNoJobs := func(dir string) bool { return filepath.Base(dir) == "4798e0a" }
	savesNoCrashes := func(dir string) bool {
		return slices.Contains([]string{"4798e0a", "e7b3aaa7", "dcdfb27b", "5c2c4a1c", "dc2db6e0", "bdf663bf"}, filepath.Base(dir))
	}
	check("DataDirs", dirs, openDataDirs)
	check("takeover", dirs, takeRecordOver)
	check("saved jobs", slices.DeleteFunc(slices.Clone(dirs), savesNoJobs), restoreSavedJobs)
	check("crash counts", slices.DeleteFunc(slices.Clone(dirs), savesNoCrashes), restoreCrashCounts)
	check("records", dirs, decodeRecords)
}

// openDataDirs resumes the durable cluster, which must keep its record.
func openDataDirs(t *testing.T, dir string) {
	var want told
	decode(t, read(dir, "told.json"), &want)
	w, unpacked := serveWitness(t), t.TempDir()
	was := w.put(read(dir, "record-durable.json"))
	members := durableMembersIn(t, unpacked, w)
	run(t, "tar", "-xzf", filepath.Join(dir, "datadirs.tar.gz"), "-C", unpacked, "--no-same-owner")
	wantSnapshotAndTail(t, members)

	start(t, working, members...)
	m := leaderFirst(members)[1]
	if first := m.lock("key=last"); first.Fence <= want.LastFence {
		t.Errorf("the fence %d follows %d", first.Fence, want.LastFence)
	}
	want.InSnapshot.use(m)
	want.InTail.use(m)
	want.JobsInSnapshot.use(m)
	want.JobsInTail.use(m)
	for _, retry := range want.Retries {
		retry.use(m)
	}
	for _, key := range want.Ended {
		m.lock("key=" + key)
	}
	m.await("two beats", func() bool { return w.record().Beat >= was.Beat+2 })
	if r := w.record(); r.Cluster != was.Cluster || r.Takeovers != was.Takeovers || r.Ceiling < was.Ceiling || !r.Durable {
		t.Errorf("the record was %+v, and is %+v", was, r)
	}
}

// takeRecordOver starts a new cluster under the record of the cluster in memory.
func takeRecordOver(t *testing.T, dir string) {
	w := serveWitness(t)
	was := w.put(read(dir, "record-memory.json"))
	m := startCluster(t, working, 1, setup{ttl: updateTTL, witness: w})[0]
	if first := m.lock("key=first"); first.Fence <= fence(was.Ceiling) {
		t.Errorf("the fence %d follows the ceiling %d", first.Fence, was.Ceiling)
	}
	if r := w.record(); r.Cluster == was.Cluster || r.Takeovers != was.Takeovers+1 {
		t.Errorf("the record was %+v, and is %+v", was, r)
	}
}

// restoreSavedJobs starts a new cluster under the record of a clean end.
func restoreSavedJobs(t *testing.T, dir string) {
	var want told
	decode(t, read(dir, "told.json"), &want)
	if want.SavedJobs == nil {
		t.Fatal("told.json has no saved jobs")
	}
	w := serveWitness(t)
	w.put(withYoungJobs(read(dir, "record-ended.json")))
	m := startCluster(t, working, 1, setup{ttl: updateTTL, witness: w})[0]
	want.SavedRetry.use(m)
	for _, job := range want.SavedJobs.Listed { // the results of their runs are not saved
		if got := m.jobs(job.Key); len(got) != 1 || !got[0].Paused || got[0].Kind != job.Kind {
			t.Errorf("%+v is restored as %+v", job, got)
		}
	}
}

// restoreCrashCounts takes over from the last heartbeat of a cluster whose jobs were failing.
func restoreCrashCounts(t *testing.T, dir string) {
	w := serveWitness(t)
	w.put(withYoungJobs(read(dir, "record-crashed.json")))
	m := startCluster(t, working, 1, setup{ttl: shortTTL, witness: w})[0]
	if got := m.jobs("crashing"); len(got) != 1 || !strings.Contains(got[0].Last.Err, "died") {
		t.Errorf("got %+v, want a job whose process died", got)
	}
	if got := m.jobs("failing"); len(got) != 1 || got[0].Last.Err == "" {
		t.Errorf("got %+v, want a failed job", got)
	}
}

// withYoungJobs dates the jobs in a record to now, because a saved job expires after 30 days.
func withYoungJobs(record string) string {
	return regexp.MustCompile(`"written":\d+`).ReplaceAllString(record, fmt.Sprint(`"written":`, time.Now().Unix()))
}

// decodeRecords checks that the decoder, which skips unknown fields, loses no field of a record.
func decodeRecords(t *testing.T, dir string) {
	for _, file := range must(filepath.Glob(filepath.Join(dir, "record-*.json"))) {
		r, err := witnessrecord.Decode([]byte(read(file)))
		if err != nil {
			t.Fatalf("decoding %s: got error %v, want nil", file, err)
		}
		var stored, kept map[string]json.RawMessage
		decode(t, read(file), &stored)
		decode(t, string(must(r.Encode())), &kept)
		for name, value := range stored {
			if name != "format" && !slices.Equal(kept[name], value) {
				t.Errorf("%s: the field %s was %s, and is %s", file, name, value, kept[name])
			}
		}
	}
}

// durableMembersIn returns the members of the stored cluster, with their DataDirs in parent.
func durableMembersIn(t *testing.T, parent string, w *witness) []*member {
	members := newMembersAt(t, "member-", storedVoters, setup{ttl: updateTTL, witness: w})
	for _, m := range members {
		m.data = filepath.Join(parent, m.name)
	}
	return members
}

// wantSnapshotAndTail checks that the directories have what the stored data is meant to cover.
func wantSnapshotAndTail(t *testing.T, members []*member) {
	t.Helper()
	for _, m := range members {
		for _, key := range []string{"/plain", "-singleton"} {
			if !inSnapshots(m, "snapshot"+key) || inSnapshots(m, "tail"+key) {
				t.Fatalf("%s does not have snapshot%[2]s in a snapshot and tail%[2]s only in the log", m.name, key)
			}
		}
		for _, file := range must(filepath.Glob(m.data + "/snapshots/*[0-9]/state.bin")) {
			fsm := raftfsm.New()
			if err := fsm.Restore(must(os.Open(file))); err != nil || !fsm.View().Witnessed() {
				t.Fatalf("%s is not a snapshot of a cluster with a witness: %v", file, err)
			}
		}
	}
}

func writeStoredData(t *testing.T, name string) {
	index := slices.IndexFunc(releases, func(release *tree) bool { return release.name == name })
	if index < 0 || !releases[index].hasExtend() {
		t.Fatalf("%s is not a release with Extend in releases.txt", name)
	}
	dir := filepath.Join("testdata", name)
	if exists(dir) {
		t.Fatalf("%s exists, and stored data must not change", dir)
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if t.Failed() {
			os.RemoveAll(dir)
		}
	}()
	all := writeDurableCluster(t, releases[index], dir)
	writeMemoryCluster(t, releases[index], dir)
	writeCrashedCluster(t, releases[index], dir)
	all.SavedJobs, all.SavedRetry = writeCleanEnd(t, releases[index], dir)
	write(t, filepath.Join(dir, "told.json"), fmt.Sprintf("%s\n", must(json.MarshalIndent(all, "", "\t"))))
}

func writeDurableCluster(t *testing.T, release *tree, dir string) told {
	w, parent := serveWitness(t), t.TempDir()
	members := durableMembersIn(t, parent, w)
	start(t, release, members...)
	m := leaderFirst(members)[0]
	all := told{InSnapshot: newStock(m, "snapshot/"), JobsInSnapshot: newPausedJobs(m, "snapshot-")}
	all.Retries = append(all.Retries, newPendingRetry(m, "retry-in-snapshot"))
	all.Ended = append(all.Ended, endByExtend(m, "extended-in-snapshot"))
	fillUntilSnapshots(members)
	all.Ended = append(all.Ended, endByExtend(m, "extended-in-tail"))
	all.Retries = append(all.Retries, newPendingRetry(m, "retry-in-tail"))
	all.InTail, all.JobsInTail = newStock(m, "tail/"), newPausedJobs(m, "tail-")
	last := m.lock("key=last")
	m.call("unlock", last.query(), nil)
	all.LastFence = last.Fence

	pack := []string{"tar", "-czf", filepath.Join(dir, "datadirs.tar.gz"), "-C", parent}
	for _, each := range members {
		each.kill()
		pack = append(pack, each.name)
	}
	wantSnapshotAndTail(t, members)
	run(t, pack...)
	write(t, filepath.Join(dir, "record-durable.json"), string(w.load()))
	return all
}

// endByExtend takes a long lock on key, and lets it end in a millisecond. That raises the format of
// the log to 3.
func endByExtend(m *member, key string) string {
	m.call("extend", m.lock("detached=1h&key="+key).query(), nil)
	return key
}

func writeMemoryCluster(t *testing.T, release *tree, dir string) {
	w := serveWitness(t)
	m := newMembersAt(t, "memory-", storedMemory, setup{ttl: shortTTL, witness: w})[0]
	start(t, release, m)
	m.lock("key=held")
	m.await("a record with proofs", func() bool { return w.record().Complete })
	m.kill()
	write(t, filepath.Join(dir, "record-memory.json"), string(w.load()))
}

// writeCrashedCluster lets a cron job fail and kills a worker that is running shards. It kills the
// only voter once a heartbeat has saved both.
func writeCrashedCluster(t *testing.T, release *tree, dir string) {
	w := serveWitness(t)
	members := newMembersAt(t, "memory-", slices.Concat(storedMemory, ports.Pick(t, 1)), setup{ttl: updateTTL, witness: w})
	voter, worker := members[0], members[1]
	voter.args = append(voter.args, "-expect", "1")
	worker.args = append(worker.args, "-novote", "-expect", "0")
	start(t, release, voter, worker)
	newPendingRetry(voter, "failing")

	worker.call("shards", "key=crashing", nil)
	voter.await("a running shard", func() bool {
		list := voter.jobs("crashing")
		return len(list) == 1 && len(list[0].Running) > 0
	})
	worker.kill()
	voter.call("shards", "key=crashing", nil)
	voter.await("a heartbeat with crash counts", func() bool { return strings.Contains(string(w.load()), `"deaths"`) })
	voter.kill()
	write(t, filepath.Join(dir, "record-crashed.json"), string(w.load()))
}

func writeCleanEnd(t *testing.T, release *tree, dir string) (*pausedJobs, pendingRetry) {
	w := serveWitness(t)
	m := newMembersAt(t, "memory-", storedMemory, setup{ttl: updateTTL, witness: w})[0]
	start(t, release, m)
	paused, retry := newPausedJobs(m, "saved-"), newPendingRetry(m, "retry-saved")
	m.cmd.Process.Signal(syscall.SIGTERM)
	m.awaitEnd()
	write(t, filepath.Join(dir, "record-ended.json"), string(w.load()))
	return paused, retry
}

func decode(t *testing.T, text string, value any) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), value); err != nil {
		t.Fatal(err)
	}
}
