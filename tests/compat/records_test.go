package compat

import (
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	witnessrecord "github.com/godistlock/distlock/internal/formation/witness/record"
)

// recordsDir has one record of each kind that the working tree writes. Their ceiling is in the year
// 2100, so only a process that has read it grants a greater fence. Never change these files. A new
// field needs a new file.
var recordsDir = filepath.Join("testdata", "records")

// storedRecords returns the text of each record in recordsDir, by its kind.
func storedRecords() map[string]string {
	records := map[string]string{}
	for _, file := range must(filepath.Glob(filepath.Join(recordsDir, "*.json"))) {
		records[strings.TrimSuffix(filepath.Base(file), ".json")] = strings.TrimSpace(read(file))
	}
	return records
}

// storedPages returns the only page of each record in recordsDir that has one, by the record's
// kind. Never change these files.
func storedPages() map[string]string {
	page := func(file string) string { return strings.TrimSpace(read(recordsDir, "pages", file)) }
	return map[string]string{
		"running-with-pages": page("page.json"), "running-with-values": page("values.json"), "running-with-job-pages": page("jobs.json"),
	}
}

// storedSecret has sealed the values in "running-with-values" and its page.
const storedSecret = "QF6WZ3NHT7KDY2MXB5RJC4GVLAUEOPIS"

// putStored stores the record of the given kind with its page, and returns the record.
func (w *witness) putStored(kind string) record {
	if page := storedPages()[kind]; page != "" {
		number := 1
		if kind == "running-with-job-pages" {
			number = 2001
		}
		w.putAs(pageName(number), page)
	}
	return w.put(storedRecords()[kind])
}

// margins matches the fields of a stored record that are dropped on purpose. They allowed for clock
// skew, for which a reader adds a margin of its own.
var margins = regexp.MustCompile(`,"margins":\[[\d,]*]|,"earlierMargin":\d+`)

func TestRecordsKeepTheirFormat(t *testing.T) {
	isSet := map[string]bool{}
	for kind, text := range storedRecords() {
		r, err := witnessrecord.Decode([]byte(text))
		if err != nil {
			t.Fatalf("decoding %s: got error %v, want nil", kind, err)
		}
		if today := string(must(r.Encode())); today != margins.ReplaceAllString(text, "") {
			t.Errorf("%s was\n%s\nand is\n%s", kind, text, today)
		}
		noteFields(isSet, r)
		noteFields(isSet, r.JobPages)
		noteFields(isSet, r.Detached)
		noteFields(isSet, r.Detached.Stamp)
		for _, s := range r.Servers {
			noteFields(isSet, s)
			noteFields(isSet, s.Proof)
			noteFields(isSet, s.Platform)
		}
	}
	if !isSet["Proof.Boot"] {
		t.Fatalf("the test finds only the fields %v", isSet)
	}
	for field, set := range isSet {
		if !set {
			t.Errorf("no record in %s has %s", recordsDir, field)
		}
	}
}

func TestPagesKeepTheirFormat(t *testing.T) {
	isSet := map[string]bool{}
	for kind, text := range storedPages() {
		page, err := witnessrecord.DecodePage([]byte(text))
		if err != nil {
			t.Fatalf("decoding the page of %s: got error %v, want nil", kind, err)
		}
		if got := string(page.Encode()); got != text {
			t.Errorf("got the page\n%s\nwant\n%s", got, text)
		}
		noteFields(isSet, page)
		noteFields(isSet, page.Stamp)
		for _, l := range slices.Concat(page.Timed, page.Held) {
			noteFields(isSet, l)
		}
	}
	for field, set := range isSet {
		if !set {
			t.Errorf("no stored page has %s", field)
		}
	}
}

// noteFields adds the fields of a struct to isSet, and sets those that are not zero.
func noteFields(isSet map[string]bool, value any) {
	v := reflect.ValueOf(value)
	for i := range v.NumField() {
		name := v.Type().Name() + "." + v.Type().Field(i).Name
		isSet[name] = isSet[name] || !v.Field(i).IsZero()
	}
}

func TestRecentJobsOfAStoredRecordAreRestored(t *testing.T) {
	t.Parallel()
	w := serveWitness(t)
	w.put(withYoungJobs(storedRecords()["running-with-recent-jobs"]))
	m := newMembers(t, "member-", 1, setup{ttl: shortTTL, witness: w})[0]
	m.args = append(m.args, "-peers", "", "-expect", "0")
	start(t, working, m)
	if got := m.jobs(""); len(got) != 2 || got[0].Last.Err != "out of ink" || !got[1].Paused {
		t.Errorf("the jobs are %+v, want a failed one and a paused one", got)
	}
}

// After a rollback, a process of the release may be the first to find any record.
func TestReleaseReadsTodaysRecords(t *testing.T) {
	mixedWithLatest(t, func(t *testing.T, release *tree) {
		var cases sync.WaitGroup // they mostly wait, so together they count as one parallel test
		defer cases.Wait()
		for kind := range storedRecords() {
			cases.Go(func() { t.Run(kind, func(t *testing.T) { startUnder(t, release, kind) }) })
		}
	})
}

// startUnder starts a process without Peers under a record whose cluster is gone.
func startUnder(t *testing.T, release *tree, kind string) {
	w := serveWitness(t)
	was := w.putStored(kind)
	m := newMembers(t, "member-", 1, setup{ttl: shortTTL, witness: w})[0]
	m.args = append(m.args, "-peers", "", "-expect", "0")
	launch(t, release, m)
	if needsReform := was.Durable && !was.Stopped || was.Released; needsReform {
		m.await("the advice", func() bool { return strings.Contains(read(m.log), "Reform") })
		if r := w.record(); r != was {
			t.Errorf("the record was %+v, and is %+v", was, r)
		}
		return
	}
	awaitReady(m)
	if first := m.lock("key=first"); first.Fence <= fence(was.Ceiling) {
		t.Errorf("the fence %d follows the ceiling %d", first.Fence, was.Ceiling)
	}
	if r := w.record(); r.Cluster == was.Cluster || r.Takeovers < was.Takeovers || r.Beat <= was.Beat {
		t.Errorf("the record was %+v, and is %+v", was, r)
	}
}
