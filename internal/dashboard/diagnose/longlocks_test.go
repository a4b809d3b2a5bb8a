package diagnose

import (
	"strings"
	"testing"
	"time"
)

func TestFindingsAboutLongLocks(t *testing.T) {
	now := time.Date(2026, 12, 17, 14, 2, 11, 0, time.UTC)
	for id, c := range map[string]struct {
		change         func(*Facts)
		level, verdict Level
		mentions       []string
	}{
		"long-lock-refused": {func(v *Facts) { v.RefusedLock = time.Hour }, Bad, Bad, []string{"1h0m0s", "ErrInvalid", "Witness", "DataDir"}},
		"witness-full":      {func(v *Facts) { v.NoRoom = "it is full" }, Bad, Bad, []string{"because it is full.", "ErrLimit", "Role", "DataDir"}},
		"witness-pages":     {func(v *Facts) { v.PagesRefusal = "access is denied" }, Info, OK, []string{"Access is denied.", "Role"}},
	} {
		v := Facts{Overview: Overview{At: now, Proven: true, SessionTTL: 10, Voters: Voters{All: 3, Answering: 3, Needed: 2}}, WantedVoters: 3}
		c.change(&v)
		o := Diagnose(v)
		if len(o.Findings) != 1 || o.Findings[0].ID != id || o.Findings[0].Level != c.level {
			t.Errorf("got %+v, want only %s, at the level %s", o.Findings, id, c.level)
			continue
		}
		if o.Verdict.Level != c.verdict || !strings.HasPrefix(o.Verdict.Text, "Locks are granted") {
			t.Errorf("%s: got the verdict %+v, want the level %s, and that locks are granted", id, o.Verdict, c.verdict)
		}
		for _, want := range c.mentions {
			if got := o.Findings[0].Text + " " + o.Findings[0].Help; !strings.Contains(got, want) {
				t.Errorf("%s: got %q, want it to mention %q", id, got, want)
			}
		}
	}
}

func TestAnUnknownHolderAndStartAreStated(t *testing.T) {
	now := time.Now()
	h := Holder{Detached: true, Restored: true, SinceUnknown: true, Since: now.Add(-5 * time.Minute), Where: "an earlier cluster"}
	v := Facts{Overview: Overview{At: now}}
	f := v.stuckKey(Key{Key: "k", Holders: []Holder{h}})
	if !strings.Contains(f.Text, "an unknown process (detached) for at least 5 min") || !strings.Contains(f.Help, UnknownHolder) {
		t.Errorf("got %+v, want an unknown holder and a minimum age", f)
	}
}
