package manual

import (
	"regexp"
	"strings"
	"testing"
)

// The manual copies these lists from the code, because users look their entries up.
func TestCopiedListsAreComplete(t *testing.T) {
	for _, list := range []struct{ page, sources, entry string }{
		{"docs/reference.md", `^options\.go$`, `(?m)^\t([A-Z]\w+) [^=]`},
		{"docs/reference.md", `^env\.go$`, `"DISTLOCK_(\w+)"`},
		{"docs/http.md", `^internal/dashboard/diagnose/[a-z]+\.go$`, `(?:\bID: +|\badd\(|\bJob\w+ += )"([a-z-]+)"`},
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
