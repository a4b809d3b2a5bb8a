package diagnose

import (
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

func TestFindingsAboutCallers(t *testing.T) {
	const ms = time.Millisecond
	now := time.Date(2026, 12, 17, 14, 2, 11, 0, time.UTC)
	old := Holder{Member: "a", Since: now.Add(-time.Minute)}
	timed := func(n int, usual, cluster, queue time.Duration) Reports {
		r := Reports{Usual: usual, Minute: wire.CallStats{Keys: wire.WorstKeys{{Waited: 1}}}}
		for range n {
			r.Minute.Cluster.Add(cluster)
			r.Minute.Queue.Add(queue)
		}
		return r
	}
	at := func(k wire.KeyCalls, h Holder) Reports {
		k.Last = now
		return Reports{Minute: wire.CallStats{All: 20, GaveUp: k.GaveUp, Keys: wire.WorstKeys{k}}, Hour: []ReportedKey{{k, h}}}
	}
	for name, c := range map[string]struct {
		reports Reports
		want    string
	}{
		"few failures":          {Reports{Minute: wire.CallStats{All: 4, GaveUp: 4}}, "ok"},
		"rare failures":         {Reports{Minute: wire.CallStats{All: 501, GaveUp: 5}}, "ok"},
		"some failures":         {Reports{Minute: wire.CallStats{All: 500, NoResponse: 5}}, "bad failing"},
		"failures have ended":   {Reports{Minute: wire.CallStats{All: 500, NoResponse: 300}, Latest: wire.CallStats{All: 101, GaveUp: 1}}, "warn failing"},
		"many failures":         {Reports{Minute: wire.CallStats{All: 20, Rejected: 5}}, "bad failing"},
		"between regions":       {timed(10, 140*ms, 150*ms, 0), "ok"},
		"slower, but fast":      {timed(10, ms, 50*ms, 0), "ok"},
		"slower":                {timed(10, 20*ms, 150*ms, 0), "warn slow-cluster"},
		"always slow":           {timed(10, 440*ms, 440*ms, 0), "warn slow-cluster"},
		"few slow calls":        {timed(9, ms, 440*ms, 2000*ms), "ok"},
		"long queue":            {timed(10, ms, ms, 2000*ms), "ok slow-queue"},
		"election":              {at(wire.KeyCalls{GaveUp: 20, Repeated: 18, Watched: now}, old), "ok election"},
		"retries behind a leak": {at(wire.KeyCalls{GaveUp: 20, Repeated: 18}, old), "bad failing"},
		"single requests":       {at(wire.KeyCalls{GaveUp: 20, Repeated: 2, Watched: now}, old), "bad failing"},
		"crowded requests":      {at(wire.KeyCalls{GaveUp: 20, Repeated: 15, Concurrent: 3, Watched: now}, old), "bad failing"},
		"polled job":            {at(wire.KeyCalls{Refused: 20, Repeated: 18}, old), "ok refusing"},
		"refused requests":      {at(wire.KeyCalls{Refused: 20, Concurrent: 3}, old), "ok refusing"},
		"young holder":          {at(wire.KeyCalls{Refused: 20, Concurrent: 3}, Holder{Member: "a", Since: now}), "ok"},
		"detached holder":       {at(wire.KeyCalls{Refused: 20, Concurrent: 3}, Holder{Since: old.Since}), "ok"},
		"forgotten":             {Reports{Forgotten: 1, OldestForgotten: []HeldKey{{Holder: old}}}, "warn forgotten"},
	} {
		if c.reports.Latest.All == 0 { // the calls have just been made
			c.reports.Latest = c.reports.Minute
		}
		o := Diagnose(Facts{Overview: Overview{At: now, Proven: true}, Reports: &c.reports})
		got := string(o.Verdict.Level)
		for _, f := range o.Findings {
			got += " " + f.ID
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestAnEarlierCrashDoesNotHideAHotKey(t *testing.T) {
	now := time.Date(2026, 12, 17, 14, 2, 11, 0, time.UTC)
	calls := wire.CallStats{All: 20, GaveUp: 10}
	o := Diagnose(Facts{
		Overview: Overview{At: now, Proven: true},
		Reports:  &Reports{Minute: calls, Latest: calls},
		Expired:  []Note{{At: now.Add(-30 * time.Second), Member: "a"}},
	})
	if got := o.Findings[0].Help; got != hotKeyHelp {
		t.Errorf("help = %q, want %q", got, hotKeyHelp)
	}
}

func TestQueueTimeIncludesCallsThatGaveUp(t *testing.T) {
	now := time.Date(2026, 12, 17, 14, 2, 11, 0, time.UTC)
	timeouts := wire.KeyCalls{GaveUp: 10, Waited: 20, Longest: 2 * time.Second}
	polls := timeouts
	polls.Repeated, polls.Last, polls.Watched = 9, now, now
	for name, c := range map[string]struct {
		granted, gaveUp int
		key             wire.KeyCalls
		want            string // the median and the 99th percentile
	}{
		"every call times out":     {0, 10, timeouts, "2 s, 2 s"},
		"other keys are free":      {100, 10, timeouts, "0 ms, 2 s"},
		"most keys are not listed": {100, 10_000, timeouts, "2 s, 2 s"},
		"an election polls":        {100, 10, polls, "0 ms, 0 ms"},
	} {
		r := Reports{Minute: wire.CallStats{All: c.granted + c.gaveUp, GaveUp: c.gaveUp, Keys: wire.WorstKeys{c.key}}, Hour: []ReportedKey{{KeyCalls: c.key}}}
		for range c.granted {
			r.Minute.Queue.Add(0)
		}
		queue := Diagnose(Facts{Overview: Overview{At: now, Proven: true}, Reports: &r}).Calls.Queue
		if got := Millis(queue.Median) + ", " + Millis(queue.P99); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}
