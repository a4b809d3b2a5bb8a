package jobs

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/session"
	"github.com/godistlock/distlock/raftfsm"
)

// fixedReader always returns the same record.
type fixedReader struct {
	Reader
	grants []raftfsm.GrantInfo
}

func (r fixedReader) Grants(context.Context, string) ([]raftfsm.GrantInfo, error) {
	return r.grants, nil
}

// A leader of an earlier release doesn't finish a restore, so the writer may have to repeat it.
func TestRestoreRepeatsOnlyWhatTheRecordLacks(t *testing.T) {
	const (
		paused    = `[{"key":"report","kind":"cron","written":1797552000,"paused":true}]`
		triggered = `[{"key":"report","kind":"cron","written":1797552000,"trigger":true}]`
	)
	grant := func(part string, e entry, isDetached bool) []raftfsm.GrantInfo {
		e.Kind = Cron
		value, err := json.Marshal(e)
		if err != nil {
			t.Fatal(err)
		}
		return []raftfsm.GrantInfo{{Key: Prefix + "report/" + part + "x", Value: value, Detached: isDetached, Fence: 7}}
	}
	restored := entry{header: header{Owner: restoreOwner}, Written: midnight}
	for _, c := range []struct {
		name, saved, part string
		record            []raftfsm.GrantInfo
		writes            int
	}{
		{"the pause has vanished", paused, pausedPart, nil, 2},
		{"the pause may still vanish", paused, pausedPart, grant(pausedPart, restored, false), 2},
		{"the pause is stored", paused, pausedPart, grant(pausedPart, restored, true), 1},
		{"the pause was lifted", paused, pausedPart, grant(resumedPart, entry{}, true), 1},
		{"the state has vanished", triggered, statePart, nil, 2},
		{"a newer state is being written", triggered, statePart, grant(unitPart(0), entry{}, false), 1},
		{"the trigger has vanished", triggered, triggerPart, grant(unitPart(0), entry{}, true), 2},
		{"the trigger is stored", triggered, triggerPart, grant(triggerPart, restored, true), 1},
		{"the trigger was handled", triggered, triggerPart, grant(unitPart(0), entry{state: state{Triggered: 3}}, true), 1},
		{"a pause has deleted the trigger", triggered, triggerPart, grant(pausedPart, entry{}, true), 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			r, log := stubRunner()
			r.Now = func() time.Time { return midnight }
			r.Reader = fixedReader{grants: c.record}
			writes := 0
			r.Acquire = func(_ context.Context, request session.Request) (Lock, error) {
				if !strings.Contains(request.Keys[0], c.part) {
					return new(stubLock), nil
				}
				if writes++; writes == 1 {
					return nil, base.ErrSessionLost
				}
				return new(stubLock), nil
			}
			if _, err := r.Restore(t.Context(), []byte(c.saved), func(f func()) bool { f(); return true }); err != nil {
				t.Fatal(err)
			}
			if writes != c.writes || r.IsRestoring() || log.Len() > 0 {
				t.Errorf("got %d writes, IsRestoring %t and the log %q; want %d writes, and a quiet end", writes, r.IsRestoring(), log, c.writes)
			}
		})
	}
}

// The repeat is granted last, and so has the highest fencing token.
func TestARepeatedRestoreOverridesNothing(t *testing.T) {
	const saved = `[{"key":"report","kind":"cron","written":1797552000,"paused":true,"trigger":true,"failures":3}]`
	for _, cut := range []error{base.ErrSessionLost, session.ErrReclaimed} {
		r, _ := stubRunner()
		r.Now, r.Reader = func() time.Time { return midnight }, fixedReader{}
		var repeats []raftfsm.GrantInfo
		isRepeat := true
		r.Acquire = func(_ context.Context, request session.Request) (Lock, error) {
			if isRepeat = !isRepeat; !isRepeat {
				return nil, cut
			}
			repeats = append(repeats, raftfsm.GrantInfo{Key: request.Keys[0], Value: request.Value, Detached: true, Fence: uint64(100 + len(repeats))})
			return new(stubLock), nil
		}
		if _, err := r.Restore(t.Context(), []byte(saved), func(f func()) bool { f(); return true }); err != nil {
			t.Fatal(err)
		}
		check := func(when string, grants []raftfsm.GrantInfo, wantRestored bool) {
			rec := parseRecords(grants)["report"]
			got := []bool{rec.paused(), rec.isTriggered(midnight), rec.latest(statePart).Failures == 3}
			if slices.Contains(got, !wantRestored) {
				t.Errorf("after %q, %s: the pause, the trigger and the state apply: %v, want all %t", cut, when, got, wantRestored)
			}
		}
		check("alone", repeats, true)
		check("with newer entries", append(repeats,
			raftfsm.GrantInfo{Key: Prefix + "report/" + resumedPart + "x", Value: []byte(`{"kind":"cron"}`), Detached: true, Fence: 8},
			raftfsm.GrantInfo{Key: Prefix + "report/" + unitPart(0) + "x", Value: []byte(`{"kind":"cron","triggered":7}`), Detached: true, Fence: 9},
		), false)
	}
}

// The values are those of v1.0.0-rc.6 and v1.0.0-rc.5. Every later release must tell them apart.
func TestOnlyARestoreThatIsNotRepeatedIsFinished(t *testing.T) {
	for value, want := range map[string]bool{
		`{"kind":"cron","owner":"restore","written":"2026-12-18T00:00:00Z"}`:          true,
		`{"kind":"cron","owner":"Q7TCMWJ3XK2PZ4VB","written":"2026-12-18T00:00:00Z"}`: false,
		`{"kind":"cron","owner":"restore"}`:                                           false, // a command
	} {
		var e entry
		_, isEntry := e.parse(raftfsm.GrantInfo{Key: Prefix + "report/" + pausedPart + "x", Value: []byte(value)})
		if !isEntry || e.isUnfinishedRestore() != want {
			t.Errorf("%s: got an entry %t that is unfinished %t, want true and %t", value, isEntry, e.isUnfinishedRestore(), want)
		}
	}
}
