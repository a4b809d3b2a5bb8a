package manual

import (
	"regexp"
	"strings"
	"testing"
)

// promtool runs the cases of alerts_test.yml, so each query of the manual must be one.
func TestQueriesHaveCases(t *testing.T) {
	cases := read(t, "docs/monitoring/alerts_test.yml")
	queries := regexp.MustCompile("(?s)```promql\n(.*?)```").FindAllStringSubmatch(read(t, "docs/monitoring/README.md"), -1)
	if len(queries) == 0 {
		t.Error("found no query")
	}
	for _, query := range queries {
		if !strings.Contains(cases, query[1]) {
			t.Errorf("alerts_test.yml has no case for %s", query[1])
		}
	}
}

// The manual copies these lists from the code, because users look their entries up.
func TestCopiedListsAreComplete(t *testing.T) {
	for _, list := range []struct{ page, sources, entry string }{
		{"docs/reference.md", `^options\.go$`, `(?m)^\t([A-Z]\w+) [^=]`},
		{"docs/reference.md", `^env\.go$`, `"DISTLOCK_(\w+)"`},
		{"docs/monitoring/http.md", `^internal/dashboard/diagnose/[a-z]+\.go$`, `(?:\bID: +|\badd\(|\bJob\w+ += )"([a-z-]+)"`},
	} {
		page := read(t, list.page)
		count := 0
		for _, file := range files(t, list.sources) {
			for _, m := range regexp.MustCompile(list.entry).FindAllStringSubmatch(read(t, file), -1) {
				count++
				if !strings.Contains(page, "`"+m[1]+"`") {
					t.Errorf("%s lacks %s of %s", list.page, m[1], file)
				}
			}
		}
		if count < 10 {
			t.Errorf("found only %d entries in %s", count, list.sources)
		}
	}
}
