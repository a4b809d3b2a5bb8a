//go:build long

package manual

import (
	"strings"
	"testing"
)

func TestLongGoBlocksCompile(t *testing.T) {
	modules := goBlocks(t)
	if len(modules["."]) < 10 || len(modules) < 4 {
		t.Fatalf("found %d blocks for the library, and %d modules", len(modules["."]), len(modules))
	}
	for dir, blocks := range modules {
		t.Run(dir, func(t *testing.T) { must(t, compile(t, dir, blocks...)) })
	}
}

func TestLongBrokenBlocksDoNotCompile(t *testing.T) {
	program := firstProgram(t).code
	for what, code := range map[string]string{
		"an unknown method":   strings.Replace(program, ".Do(", ".Doo(", 1),
		"a wrong type":        strings.Replace(program, "Join(cfg)", "Join(&cfg)", 1),
		"an unused value":     strings.Replace(program, "func main() {", "func main() {\nunused := 1", 1),
		"a missing import":    strings.Replace(program, `"net/http"`, "", 1),
		"a wrong declaration": "func f(c *distlock.Cluster) error { return c.Leave() }\n",
		"a wrong statement":   "cluster.Lock(ctx, 42)\n",
		"an unknown name":     "cluster.Lock(ctx, key)\n",
	} {
		if err := compile(t, ".", block{"page.md", 1, "go", code}); err == nil || !strings.Contains(err.Error(), "page.md:") {
			t.Errorf("compiling %s: got %v, want an error in page.md", what, err)
		}
	}
}
