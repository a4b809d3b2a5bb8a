package redisfence

import (
	"crypto/fips140"
	"os"
	"os/exec"
	"strings"
	"testing"
)

func TestScriptsRunWithoutSHA1(t *testing.T) {
	if fips140.Enabled() {
		c := &client{replies: []reply{{value: "done"}}}
		got, err := New(c).run(t.Context(), NewScript(1, `return 'done'`), nil, nil)
		if got != "done" || err != nil || !strings.HasPrefix(c.calls[0], "EVAL ") {
			t.Errorf("got %v and %v after the calls %q", got, err, c.calls)
		}
		return
	}
	again := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	again.Env = append(os.Environ(), "GODEBUG=fips140=only") // a program reads it only at its start
	if out, err := again.CombinedOutput(); err != nil {
		t.Errorf("rerun in FIPS mode: got %v, want success\n%s", err, out)
	}
}
