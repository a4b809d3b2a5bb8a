package dashboard

import (
	"cmp"
	"fmt"
	"io"
	"net/url"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/wire"
)

var symbols = map[diagnose.Level]string{diagnose.OK: "●", diagnose.Warn: "▲", diagnose.Bad: "■"}

// writeOverview writes the headline, the findings and the waiting keys for a terminal.
func writeOverview(w io.Writer, o diagnose.Overview) {
	line := func(format string, args ...any) { fmt.Fprintln(w, wire.Printable(fmt.Sprintf(format, args...))) }
	line("%s %s", symbols[o.Verdict.Level], o.Verdict.Text)
	for _, f := range o.Findings {
		if f.Text != o.Verdict.Text {
			line("  %s", strings.Replace(f.Text, o.Verdict.Text+" ", "", 1))
		}
		if f.Help != "" {
			line("      %s", f.Help)
		}
		if f.ID == "gone" { // escaping also makes the names safe for a shell
			line("      curl -d %s …/reform", strings.ReplaceAll(url.Values{"gone": o.Gone}.Encode(), "&", " -d "))
		}
	}
	line("")
	line("Group %s at %s, answered by %s.", o.Group, o.At.Format("15:04:05 MST"), o.From)
	margin := ""
	if o.Voters.Answering == o.Voters.Needed {
		margin = ", tolerates no failure"
	}
	line("Leader %s. Voters %d of %d, quorum %d%s.", cmp.Or(o.Leader.Name, "unknown"), o.Voters.Answering, o.Voters.All, o.Voters.Needed, margin)
	if o.Witness.Timeout > 0 {
		line("%s", witnessText(o))
	}
	if !o.Proven {
		if o.Stale.IsZero() {
			return
		}
		line("Last known state, from %s:", o.Stale.In(o.At.Location()).Format(time.TimeOnly))
	}
	line("Held %d, waiting %d.", o.Now.Holders, o.Now.Waiters)
	if len(o.Waiting) > 0 {
		line("")
		writeKeys(w, o.At, o.Waiting)
	}
	if o.WaitingPartial {
		line("Too many waiters: some keys may be missing.")
	}
}

func witnessText(o diagnose.Overview) string {
	w, last := o.Witness, "no success yet"
	if !w.LastSuccess.IsZero() {
		last = "last success " + diagnose.Age(o.At.Sub(w.LastSuccess)) + " ago"
	}
	if !w.InUse {
		return "Witness not in use, " + last + "."
	}
	left := time.Duration(w.LeaseLeft * float64(time.Second))
	return fmt.Sprintf("Witness in use, %s, lease %s, takeovers %d.", last, diagnose.Age(left), w.Takeovers)
}

func writeKeyPage(w io.Writer, p diagnose.KeyPage) {
	writeKeys(w, p.At, p.Keys)
	if p.Next != "" {
		fmt.Fprintf(w, "More keys follow: after=%s\n", url.QueryEscape(cmp.Or(string(p.NextBase64), p.Next)))
	}
}

// writeKeys writes a table with one row for each holder.
func writeKeys(w io.Writer, now time.Time, keys []diagnose.Key) {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "KEY\tHELD BY\tFOR\tFENCE\tWHERE\tWAITING\tGAVE UP\tNEXT")
	for _, k := range keys {
		row := func(holder, age, fence, where string) {
			fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\t%d\t%d\t%s\n",
				quoteKey(k), cell(holder), cell(age), cell(fence), cell(where), k.Waiters, k.GaveUp, cell(strings.Join(k.Next, ",")))
		}
		for _, h := range k.Holders {
			age := max(now.Sub(h.Since), 0).Truncate(time.Second)
			row(cmp.Or(h.Member, "(detached)"), age.String(), strconv.FormatUint(h.Fence, 10), h.Where)
		}
		if k.MoreHolders > 0 {
			row(fmt.Sprintf("(%d more)", k.MoreHolders), "", "", "")
		} else if len(k.Holders) == 0 {
			row("", "", "", "")
		}
	}
	_ = table.Flush() // fails only if the connection breaks
}

func cell(s string) string { return cmp.Or(wire.Printable(s), "-") }

// quoteKey returns the key, as a Go string literal if it has spaces or needs escapes.
func quoteKey(k diagnose.Key) string {
	key := cmp.Or(string(k.KeyBase64), k.Key)
	if quoted := strconv.Quote(key); len(quoted) != len(key)+2 || strings.Contains(key, " ") {
		return quoted
	}
	return key
}
