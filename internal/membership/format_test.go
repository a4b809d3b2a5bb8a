package membership

import (
	"strings"
	"testing"

	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/wire"
)

func TestWhichServerKeepsTheFormatBack(t *testing.T) {
	stamped, plain := wire.NewStampedUUID(), wire.UUID{1}
	for name, c := range map[string]struct {
		server    wire.UUID
		announced uint64
		state     gossip.State
		want      string
	}{
		"updated":               {plain, wire.Format, gossip.Alive, ""},
		"updated and down":      {plain, wire.Format, gossip.Failed, ""},
		"rolled back":           {stamped, wire.Format - 1, gossip.Alive, `"m" runs an earlier release`},
		"rolled back and down":  {stamped, wire.Format - 1, gossip.Failed, `"m" is missing`},
		"never met":             {stamped, 0, gossip.Failed, ""},
		"never met, and old ID": {plain, 0, gossip.Failed, `"m" is missing`},
	} {
		m := gossip.Member{Meta: gossip.Meta{Name: "m", Server: c.server, Format: c.announced}, State: c.state}
		if got := formatBlocker(m, wire.Format); !strings.HasPrefix(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
