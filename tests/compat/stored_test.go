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

	witnessrecord "github.com/godistlock/distlock/internal/formation/witness/record"
	"github.com/godistlock/distlock/raftfsm"
)

// The directory testdata/RELEASE has data that the release has written:
//
//	datadirs.tar.gz      the DataDirs of three killed voters, each with a snapshot and a log tail
//	record-durable.json  the witness's record of that cluster
//	record-memory.json   the witness's record of a killed cluster in memory
//	record-ended.json    the record after a clean end, with saved jobs; v0.2.0 has none
//	record-crashed.json  the last heartbeat of a killed cluster, with a failed job and crash counts;
//	                     from v1.0.0-rc.3 on
//	record-detached.json the last heartbeat of a killed cluster in memory, which names its detached
//	                     locks; this and the next two from v1.0.0-rc.8 on
//	restored.tar.gz      two copies of the voter that has restored those locks, each with its
//	                     record: "log" has no snapshot, and "snapshot" has the locks in one
//	record-notice.json   a notice
//	record-paged.json    the last heartbeat of a killed cluster with too many locks for the record;
//	                     this and the next from v1.0.0-rc.9 on
//	page-N.json          its pages
//	told.json            what the release has told its callers
//	fences.json          the contents of each store after the release has stored fences in it
//
// Releases without a witness have no records. Never change these files. releasing.md has the
// command with which a new release adds its directory.
var storeRelease = flag.String("store", "", "a release that writes its directory in testdata")

// The stored data names these addresses, and the processes dial them. So they are outside of ports.
var (
	storedVoters = []string{"127.0.0.1:3990", "127.0.0.1:3991", "127.0.0.1:3992"}
	storedMemory = []string{"127.0.0.1:3993"} // the records in recordsDir have the next two
	storedHeir   = []string{"127.0.0.1:3996"} // the voter in restored.tar.gz
)

type told struct {
	InSnapshot, InTail         *stock
	JobsInSnapshot, JobsInTail *pausedJobs
	LastFence                  fence // only the counter remembers it

	Retries    []pendingRetry // in the snapshot and in the tail; v0.2.0 has none
	SavedJobs  *pausedJobs    // in record-ended.json
	SavedRetry pendingRetry   // likewise

	Ended []string // keys whose locks Extend has ended; from v0.4.0 on

	InRecord *stock  // in record-detached.json and restored.tar.gz
	InPages  []grant // in record-paged.json and its pages, by the number in their keys
}

// TestStoredData builds no release. The subtests of one kind run one at a time, because they have
// the same addresses or the same table.
func TestStoredData(t *testing.T) {
	t.Parallel()
	if *storeRelease != "" {
		writeStoredData(t, *storeRelease)
	}
	for _, dir := range must(filepath.Glob("testdata/*")) {
		if dir != recordsDir && !slices.ContainsFunc(releases, func(release *tree) bool { return release.stored() == dir }) {
			t.Errorf("releases.txt does not list the release that wrote %s", dir)
		}
	}
	check := func(kind string, open func(*testing.T, *tree), conditions ...condition) {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			for _, release := range releasesThat(t, conditions...) {
				t.Run(release.name, func(t *testing.T) { open(t, release) })
			}
		})
	}
	check("DataDirs", openDataDirs)
	check("takeover", takeRecordOver, (*tree).hasWitness)
	check("saved jobs", restoreSavedJobs, since("e7b3aaa7"))
	check("crash counts", restoreCrashCounts, since("05b1761d"))
	check("detached locks", restoreDetachedLocks, (*tree).restoresLocks)
	check("restored locks", openRestoredLocks, (*tree).restoresLocks)
	check("pages", restorePagedLocks, (*tree).writesPages)
	check("notice", waitOutStoredNotice, (*tree).writesNotices)
	check("records", decodeRecords, (*tree).hasWitness)
	for kind := range stores {
		check("fences in "+kind, func(t *testing.T, release *tree) { restoreFences(t, release, kind) })
	}
}

// stored returns the path of the release's directory in testdata, or of a file in it.
func (tr *tree) stored(file ...string) string {
	return filepath.Join("testdata", tr.name, filepath.Join(file...))
}

// openDataDirs resumes the durable cluster, which must keep its record if it has a witness.
func openDataDirs(t *testing.T, release *tree) {
	var want told
	decode(t, read(release.stored("told.json")), &want)
	if !release.hasWitness() {
		resumeDurableCluster(t, release, nil, want)
		return
	}
	w := serveWitness(t)
	was := w.put(read(release.stored("record-durable.json")))
	m := resumeDurableCluster(t, release, w, want)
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

// resumeDurableCluster starts the working tree on the release's DataDirs, checks the locks and the
// counter, and returns a follower.
func resumeDurableCluster(t *testing.T, release *tree, w *witness, want told) *member {
	unpacked := t.TempDir()
	members := durableMembersIn(t, unpacked, w)
	run(t, "tar", "-xzf", release.stored("datadirs.tar.gz"), "-C", unpacked, "--no-same-owner")
	wantSnapshotAndTail(t, release, members)
	if release.convert {
		convert(t, members)
	}

	start(t, working, members...)
	m := leaderFirst(members)[1]
	if first := m.lock("key=last"); first.Fence <= want.LastFence {
		t.Errorf("the fence %d follows %d", first.Fence, want.LastFence)
	}
	want.InSnapshot.use(m)
	want.InTail.use(m)
	return m
}

// takeRecordOver starts a new cluster under the record of the cluster in memory.
func takeRecordOver(t *testing.T, release *tree) {
	w := serveWitness(t)
	was := w.put(read(release.stored("record-memory.json")))
	m := succeed(t, release, setup{ttl: updateTTL, witness: w})
	if first := m.lock("key=first"); first.Fence <= fence(was.Ceiling) {
		t.Errorf("the fence %d follows the ceiling %d", first.Fence, was.Ceiling)
	}
	if r := w.record(); r.Cluster == was.Cluster || r.Takeovers != was.Takeovers+1 {
		t.Errorf("the record was %+v, and is %+v", was, r)
	}
}

// restoreSavedJobs starts a new cluster under the record of a clean end.
func restoreSavedJobs(t *testing.T, release *tree) {
	var want told
	decode(t, read(release.stored("told.json")), &want)
	if want.SavedJobs == nil {
		t.Fatal("told.json has no saved jobs")
	}
	w := serveWitness(t)
	w.put(withYoungJobs(read(release.stored("record-ended.json"))))
	m := startCluster(t, working, 1, setup{ttl: updateTTL, witness: w})[0]
	want.SavedRetry.use(m)
	for _, job := range want.SavedJobs.Listed { // the results of their runs are not saved
		if got := m.jobs(job.Key); len(got) != 1 || !got[0].Paused || got[0].Kind != job.Kind {
			t.Errorf("%+v is restored as %+v", job, got)
		}
	}
}

// restoreCrashCounts takes over from the last heartbeat of a cluster whose jobs were failing.
func restoreCrashCounts(t *testing.T, release *tree) {
	w := serveWitness(t)
	w.put(withYoungJobs(read(release.stored("record-crashed.json"))))
	m := succeed(t, release, setup{ttl: shortTTL, witness: w})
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
func decodeRecords(t *testing.T, release *tree) {
	for _, file := range must(filepath.Glob(release.stored("record-*.json"))) {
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
func wantSnapshotAndTail(t *testing.T, release *tree, members []*member) {
	t.Helper()
	keys := []string{"/plain"}
	if release.hasJobRecords() {
		keys = append(keys, "-singleton")
	}
	for _, m := range members {
		for _, key := range keys {
			if !inSnapshots(m, "snapshot"+key) || inSnapshots(m, "tail"+key) {
				t.Fatalf("%s does not have snapshot%[2]s in a snapshot and tail%[2]s only in the log", m.name, key)
			}
		}
		if !release.hasWitness() {
			continue
		}
		for _, file := range must(filepath.Glob(m.data + "/snapshots/*[0-9]/state.bin")) {
			fsm := raftfsm.New()
			if err := fsm.Restore(must(os.Open(file))); err != nil || !fsm.View().Witnessed() {
				t.Fatalf("%s is not a snapshot of a cluster with a witness: %v", file, err)
			}
		}
	}
}

// writeStoredData lets a release write the files that its directory lacks. It changes no file.
func writeStoredData(t *testing.T, name string) {
	index := slices.IndexFunc(releases, func(release *tree) bool { return release.name == name })
	if index < 0 {
		t.Fatalf("releases.txt does not list %s", name)
	}
	release, dir := releases[index], t.TempDir()
	if !exists(release.stored("told.json")) {
		writeClusters(t, release, dir)
	}
	if !exists(release.stored("fences.json")) {
		writeFences(t, release, dir)
	}
	if t.Failed() {
		t.FailNow()
	}
	if err := os.CopyFS(release.stored(), os.DirFS(dir)); err != nil { // it refuses to overwrite
		t.Fatal(err)
	}
}

func writeClusters(t *testing.T, release *tree, dir string) {
	if !release.hasWitness() {
		writeJSON(t, filepath.Join(dir, "told.json"), writeClusterWithoutWitness(t, release, dir))
		return
	}
	all := writeDurableCluster(t, release, dir)
	writeMemoryCluster(t, release, dir)
	writeCrashedCluster(t, release, dir)
	all.SavedJobs, all.SavedRetry = writeCleanEnd(t, release, dir)
	if release.restoresLocks() {
		all.InRecord = writeRestoredLocks(t, release, dir)
	}
	if release.writesPages() {
		all.InPages = writePagedLocks(t, release, dir)
	}
	if release.writesNotices() {
		writeNotice(t, release, dir)
	}
	writeJSON(t, filepath.Join(dir, "told.json"), all)
}

// writeClusterWithoutWitness is writeDurableCluster for a release that stores only locks.
func writeClusterWithoutWitness(t *testing.T, release *tree, dir string) told {
	members := durableMembersIn(t, t.TempDir(), nil)
	start(t, release, members...)
	m := leaderFirst(members)[0]
	all := told{InSnapshot: newStock(m, "snapshot/")}
	fillUntilSnapshots(members)
	all.InTail = newStock(m, "tail/")
	all.LastFence = spendFence(m)
	killAndPack(t, release, members, dir)
	return all
}

func writeDurableCluster(t *testing.T, release *tree, dir string) told {
	w := serveWitness(t)
	members := durableMembersIn(t, t.TempDir(), w)
	start(t, release, members...)
	m := leaderFirst(members)[0]
	all := told{InSnapshot: newStock(m, "snapshot/"), JobsInSnapshot: newPausedJobs(m, "snapshot-")}
	all.Retries = append(all.Retries, newPendingRetry(m, "retry-in-snapshot"))
	all.Ended = append(all.Ended, endByExtend(m, "extended-in-snapshot"))
	fillUntilSnapshots(members)
	all.Ended = append(all.Ended, endByExtend(m, "extended-in-tail"))
	all.Retries = append(all.Retries, newPendingRetry(m, "retry-in-tail"))
	all.InTail, all.JobsInTail = newStock(m, "tail/"), newPausedJobs(m, "tail-")
	all.LastFence = spendFence(m)
	killAndPack(t, release, members, dir)
	write(t, filepath.Join(dir, "record-durable.json"), string(w.load()))
	return all
}

// spendFence acquires and releases a lock, so that only the counter remembers its fence.
func spendFence(m *member) fence {
	last := m.lock("key=last")
	m.call("unlock", last.query(), nil)
	return last.Fence
}

// killAndPack kills the members of durableMembersIn, and archives their DataDirs in dir.
func killAndPack(t *testing.T, release *tree, members []*member, dir string) {
	pack := []string{"tar", "-czf", filepath.Join(dir, "datadirs.tar.gz"), "-C", filepath.Dir(members[0].data)}
	for _, m := range members {
		m.kill()
		pack = append(pack, m.name)
	}
	wantSnapshotAndTail(t, release, members)
	run(t, pack...)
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

func writeJSON(t *testing.T, file string, value any) {
	t.Helper()
	write(t, file, fmt.Sprintf("%s\n", must(json.MarshalIndent(value, "", "\t"))))
}

func decode(t *testing.T, text string, value any) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), value); err != nil {
		t.Fatal(err)
	}
}
