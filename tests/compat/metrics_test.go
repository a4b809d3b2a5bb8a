package compat

import (
	"net/http"
	"regexp"
	"strings"
	"testing"
)

var (
	series = regexp.MustCompile(`^(\w+)\{(.*)\} `)
	label  = regexp.MustCompile(`(\w+)="([^"]*)"`)
)

// The only process of a cluster is its leader, so it exports the metrics of all roles.
func TestMetrics(t *testing.T) {
	withLatest(t, func(t *testing.T, release *tree) {
		metrics := func(tr *tree) facts {
			m := startCluster(t, tr, 1, setup{})[0]
			m.lock("key=stock")
			f := facts{}
			for line := range strings.Lines(request(http.MethodGet, m.web, "/metrics").body) {
				if kind, ok := strings.CutPrefix(line, "# TYPE "); ok {
					f.add("metric %s", strings.TrimSpace(kind))
				} else if s := series.FindStringSubmatch(line); s != nil {
					// Queries select by values too, such as a reason or the bound of a bucket.
					for _, l := range label.FindAllStringSubmatch(s[2], -1) {
						if l[1] == "version" {
							l[0] = l[1]
						}
						f.add("metric %s{%s}", s[1], l[0])
					}
				}
			}
			return f
		}
		metrics(release).keptBy(t, metrics(working), `metric distlock_cluster_commit_seconds_bucket{le="+Inf"}`)
	})
}

func TestOpenTelemetryNames(t *testing.T) {
	withLatest(t, func(t *testing.T, release *tree) {
		names := func(tr *tree) facts {
			f := facts{}
			for line := range strings.Lines(run(t, tr.program(t, "programs/telemetry"))) {
				f.add("%s", strings.TrimSpace(line))
			}
			return f
		}
		names(release).keptBy(t, names(working), `span "distlock wait" has distlock.behind`)
	})
}
