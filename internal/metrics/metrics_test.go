package metrics

import (
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func leaderMetrics() []Metric {
	one := []Count{{Reason: "any"}}
	return (&Process{Failures: one, Locks: Locks{Lost: one}, Certificate: &Certificate{}, Raft: &Raft{}, AsLeader: &LeaderCounters{}, Witness: &Witness{InUse: true}, Cluster: &Cluster{Jobs: []Job{{Kind: "cron"}}}}).List()
}

func TestDocumentListsAllMetrics(t *testing.T) {
	page, err := os.ReadFile("../../docs/monitoring/metrics.md")
	if err != nil {
		t.Fatal(err)
	}
	var want []string
	for _, m := range leaderMetrics() {
		var labels []string
		for _, name := range slices.Sorted(maps.Keys(m.Labels)) {
			if name != "group" && name != "member" {
				labels = append(labels, " `"+name+"`")
			}
		}
		want = append(want, fmt.Sprintf("| `%s` | %s | %s |%s |", m.Name, m.Type, m.Help, strings.Join(labels, ",")))
	}
	want = slices.Compact(want)
	if got := regexp.MustCompile("(?m)^\\| `distlock_.*\\|").FindAllString(string(page), -1); !slices.Equal(got, want) {
		t.Errorf("the table in docs/monitoring/metrics.md must be:\n%s", strings.Join(want, "\n"))
	}
}

func TestWitnessMetrics(t *testing.T) {
	for want, w := range map[string]*Witness{
		"": nil,
		"in_use=0 failing=1 last_success_timestamp_seconds=0 timeout_seconds=20": {Failing: true, Timeout: 20 * time.Second},
		"in_use=1 failing=0 last_success_timestamp_seconds=1.25 timeout_seconds=2 lease_left_seconds=1.5 takeovers_total=3 paced_seconds_total=0.25": {
			InUse: true, LastSuccess: time.UnixMilli(1250), Timeout: 2 * time.Second, LeaseLeft: 1500 * time.Millisecond, Takeovers: 3,
			Paced: 250 * time.Millisecond,
		},
	} {
		var all []string
		for _, m := range (&Process{Witness: w}).List() {
			if name, ok := strings.CutPrefix(m.Name, "distlock_witness_"); ok {
				all = append(all, name+"="+formatNumber(m.Value))
			}
		}
		if got := strings.Join(all, " "); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

func TestBucketBounds(t *testing.T) {
	for _, m := range leaderMetrics() {
		want := []float64{0.0001, 0.0003, 0.001, 0.003, 0.01, 0.03, 0.1, 0.3, 1, 3}
		if strings.HasPrefix(m.Name, "distlock_lock_") {
			want = append(want[1:], 10, 30, 100, 300)
		}
		if got := slices.Sorted(maps.Keys(m.Buckets)); m.Type == "histogram" && !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", m.Name, got, want)
		}
	}
}

func TestTextFormat(t *testing.T) {
	l := list{group: "g", member: "m"}
	l.byReason("a_total", "A.", []Count{{"x", 12345678901}, {"\\\"\né", 0}})
	var h Histogram
	for _, d := range []time.Duration{0, time.Second, 1500 * time.Millisecond, 5 * time.Second, time.Hour} {
		h.Add(d)
	}
	h.export(l.add("histogram", "b", "B.", 0), time.Second, 3*time.Second)
	const want = `# HELP distlock_a_total A.
# TYPE distlock_a_total counter
distlock_a_total{group="g",member="m",reason="x"} 12345678901
distlock_a_total{group="g",member="m",reason="\\\"\né"} 0
# HELP distlock_b B.
# TYPE distlock_b histogram
distlock_b_bucket{group="g",member="m",le="1"} 2
distlock_b_bucket{group="g",member="m",le="3"} 3
distlock_b_bucket{group="g",member="m",le="+Inf"} 5
distlock_b_sum{group="g",member="m"} 3607.5
distlock_b_count{group="g",member="m"} 5
`
	var got strings.Builder
	if err := WriteText(&got, l.all); err != nil || got.String() != want {
		t.Errorf("got %v and\n%s", err, &got)
	}
}

func TestTimerRemembersTheSlowestForAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var timer Timer
		for i, step := range []struct{ sleep, took, want time.Duration }{
			{0, 8, 8}, {0, 9, 9}, {0, 1, 9}, {59 * time.Second, 5, 9}, {time.Second, 2, 5}, {90 * time.Second, 1, 1},
		} {
			time.Sleep(step.sleep)
			timer.Since(time.Now().Add(-step.took))
			if got := timer.Slowest(); got != step.want {
				t.Errorf("step %d: got %v, want %v", i, got, step.want)
			}
		}
	})
}
