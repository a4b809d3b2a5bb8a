package record

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

var until = time.Unix(1767323000, 0)

func storedLock(key string, left, cooldown time.Duration) wire.Restored {
	return wire.Restored{Keys: []string{key}, Fence: 7, Check: wire.UUID{7}, Left: left.Milliseconds(), Cooldown: cooldown.Milliseconds()}
}

// withPages returns a record that has every field of Detached.
func withPages() Record {
	r, l := example(), storedLock("\xff", time.Hour, time.Second)
	l.Holder, l.Since = "web-1", 1234
	r.Detached = Detached{
		Cluster: wire.UUID{1}, Until: until, Named: []wire.Restored{l},
		bounds: bounds{unnamed: bound{Short: 1000, Long: 900_000}, earlier: bound{Long: 200_000, Age: 20_000}, unlisted: bound{Short: 60_000}},
		Short:  time.Second, Pages: 3, Stamp: Stamp{Series: wire.UUID{2}, Uptime: time.Hour}, Date: until.Add(-20 * time.Second),
		IsComplete: true,
	}
	return r
}

func TestDetachedLocksSurviveEncoding(t *testing.T) {
	r := withPages()
	want := r.Detached
	if got := roundTrip(t, r).Detached; !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	// An earlier date would free the locks early.
	r.Detached.Until, r.Detached.Date = want.Until.Add(1-time.Second), want.Date.Add(1-time.Millisecond)
	if got := roundTrip(t, r).Detached; !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want the dates rounded up to %+v", got, want)
	}
}

// decodeDetached decodes a record whose description of the locks has the given further fields.
func decodeDetached(fields string) (Detached, error) {
	r, err := Decode([]byte(`{"detached":{"cluster":"01000000000000000000000000000000","until":1767323000,` + fields + `},` + format1[1:]))
	return r.Detached, err
}

func TestHostileDescriptionsOfLocks(t *testing.T) {
	for _, fields := range []string{`"named":"AAAA"`, `"named":"kQ=="`, `"named":"?"`, `"series":"x"`, `"cluster":""`, `"pages":"1"`} {
		if got, err := decodeDetached(fields); err == nil {
			t.Errorf("%s: got %+v, want an error", fields, got)
		}
	}
	for fields, want := range map[string]Detached{
		`"short":-1,"pages":-1,"uptime":-1,"date":-1`:    {},
		`"short":9223372036854775807,"pages":1000000000`: {Short: wire.ShortLimit, Pages: MaxPages},
		`"uptime":9223372036854775807`:                   {Stamp: Stamp{Uptime: 100 * 365 * 24 * time.Hour}},
	} {
		want.Cluster, want.Until = wire.UUID{1}, until
		if got, err := decodeDetached(fields); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, %v, want %+v", fields, got, err, want)
		}
	}
}

func TestWhatAReaderInherits(t *testing.T) {
	ofRC8, err := decodeDetached(`"margins":[30000],"unnamed":{"short":60000,"long":90000},"earlierMargin":5000`)
	if err != nil || ofRC8.IsComplete {
		t.Fatalf("got %+v, %v, want a description that isn't complete", ofRC8, err)
	}
	current, unlisted := withPages().Detached, withPages().Detached
	unlisted.bounds.earlier = bound{}
	const minute = time.Minute
	for name, c := range map[string]struct {
		d                     Detached
		now                   time.Time
		idle, uptime, unknown time.Duration
	}{
		"an unknown date":         {current, time.Time{}, 0, time.Hour, 3 * minute},
		"a clock that is behind":  {current, until.Add(-time.Hour), 0, time.Hour, 3 * minute},
		"within the lease":        {current, until, 0, time.Hour + 20*time.Second, 3 * minute},
		"a minute later":          {current, until.Add(minute), minute, time.Hour + 80*time.Second, 2 * minute},
		"pages need no bound":     {current, until.Add(3 * minute), 3 * minute, time.Hour + 200*time.Second, 0},
		"locks in no page":        {unlisted, time.Time{}, 0, time.Hour, minute},
		"one clock gets a margin": {ofRC8, until.Add(minute), 0, 0, 90 * time.Second},
		"after that margin":       {ofRC8, until.Add(2 * minute), minute, 0, 30 * time.Second},
	} {
		idle, uptime, unknown := c.d.Idle(c.now), c.d.UptimeAt(c.now), c.d.UnknownFor(c.now)
		if idle != c.idle || uptime != c.uptime || unknown != c.unknown {
			t.Errorf("%s: got %v idle, %v up and %v unknown, want %v, %v and %v", name, idle, uptime, unknown, c.idle, c.uptime, c.unknown)
		}
	}
}

func TestACopyThatIsNoLongerUpdatedListsNoLocks(t *testing.T) {
	current, ofRC8 := withPages(), example()
	d := current.Detached
	ofRC8.Detached = Detached{Cluster: d.Cluster, Until: until, Named: d.Named, bounds: bounds{unnamed: d.bounds.unnamed}}
	for name, c := range map[string]struct {
		was  Record
		want Detached
	}{
		"with pages":          {current, Detached{Cluster: d.Cluster, Until: until, Short: d.Short, bounds: bounds{unnamed: d.bounds.unlisted, earlier: d.bounds.earlier}}},
		"rc.8's stays intact": {ofRC8, ofRC8.Detached},
	} {
		seen := ObservedRecord{}.Observe(Result{Record: c.was, Version: "1", At: until})
		if !reflect.DeepEqual(seen.Detached, c.was.Detached) {
			t.Errorf("%s: observed %+v, want %+v", name, seen.Detached, c.was.Detached)
		}
		deleted := seen.Observe(Result{At: until})
		for how, got := range map[string]Detached{
			"deleted":       deleted.Detached,
			"still deleted": deleted.Observe(Result{At: until}).Detached,
			"a notice":      seen.Observe(Result{Record: Record{MissedAt: until}, Version: "2", At: until}).Detached,
			"released":      Cluster{ID: d.Cluster}.Released(c.was, Settings{}).Detached,
		} {
			if !reflect.DeepEqual(got, c.want) {
				t.Errorf("%s, %s: got %+v, want %+v", name, how, got, c.want)
			}
		}
	}
}

// The most jobs still fit beside the most locks.
func TestAFullRecordKeepsItsLocks(t *testing.T) {
	r, l := withPages(), storedLock("k", wire.MaxTime*time.Millisecond, wire.MaxTime*time.Millisecond)
	r.Detached.Named = slices.Repeat([]wire.Restored{l}, MaxNamed/SizeOf(l))
	r.Jobs = []byte(`"` + strings.Repeat("j", 10<<10) + `"`)
	if got := roundTrip(t, r); len(got.Detached.Named) != len(r.Detached.Named) || got.UnsavedJobs || len(got.Servers) != 1 {
		t.Errorf("got %d locks, %d bytes of jobs and %d servers, want %d, %d and 1",
			len(got.Detached.Named), len(got.Jobs), len(got.Servers), len(r.Detached.Named), len(r.Jobs))
	}
}
