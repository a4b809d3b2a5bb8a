package dashboard

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/wire"
)

var symbols = map[diagnose.Level]string{diagnose.OK: "●", diagnose.Warn: "▲", diagnose.Bad: "■"}

// writeOverview writes o as plain text: the headline, the findings, the keys that have waiters, and
// the jobs.
func writeOverview(w io.Writer, o diagnose.Overview) { writeAdvised(w, o, AnyURL) }

// writeAdvised is like writeOverview, but uses address as the dashboard's URL in suggested
// commands. address must be quoted for a shell, or be "" if the commands need no URL.
func writeAdvised(w io.Writer, o diagnose.Overview, address string) {
	line := func(format string, args ...any) { fmt.Fprintln(w, wire.Printable(fmt.Sprintf(format, args...))) }
	line("%s %s", symbols[o.Verdict.Level], o.Verdict.Text)
	for _, f := range o.Findings {
		if f.Text != o.Verdict.Text {
			line("  %s", strings.Replace(f.Text, o.Verdict.Text+" ", "", 1))
		}
		if f.Help != "" {
			line("      %s", f.Help)
		}
		if action := actionText(o, f, address); action != "" {
			line("      %s", action)
		}
	}
	line("")
	line("Group %s at %s, answered by %s.", o.Group, o.At.Format("15:04:05 MST"), o.From)
	line("Leader %s. %s", cmp.Or(o.Leader.Name, "unknown"), votersText(o))
	if o.Witness.Timeout > 0 {
		line("%s", witnessText(o))
	}
	if !o.KnowsLocks() {
		line("Held locks, waiters and jobs are unknown.")
		return
	}
	if !o.Proven {
		line("Last known state as of %s:", diagnose.Clock(o.Stale, o.At))
	}
	line("Held %d, waiting %d.", o.Now.Holders, o.Now.Waiters)
	if c := o.Calls; c != nil && c.All > 0 {
		line("Last minute: %s, %s failed.", diagnose.Count(c.All, "lock call", "lock calls"), diagnose.Number(c.Failed))
		clusterMedian, clusterP99 := latencyTexts(c.Cluster)
		queueMedian, queueP99 := latencyTexts(c.Queue)
		line("Median time: cluster %s, queue %s. 99th percentile: %s, %s.", clusterMedian, queueMedian, clusterP99, queueP99)
	}
	if len(o.Waiting) > 0 {
		line("")
		// If the data is stale, measure the locks' ages as of when it was last accurate (o.Stale), since
		// they may have been released afterwards.
		writeKeys(w, cmp.Or(o.Stale, o.At), o.Waiting)
	}
	if len(o.Waiting) >= diagnose.MaxWaiting {
		line("The list stops at %d keys. All keys are at …/keys.", diagnose.MaxWaiting)
	}
	if o.WaitingPartial {
		line("Too many waiters: some keys may be missing.")
	}
	if len(o.WorstKeys) > 0 {
		line("")
		writeWorstKeys(w, o.At, o.WorstKeys)
	}
	if len(o.Jobs) > 0 {
		line("")
		writeJobs(w, o.At, o.Jobs)
	}
	if o.MoreJobs > 0 {
		line("%s at …/jobs.", diagnose.Count(o.MoreJobs, "more job", "more jobs"))
	}
}

// actionText returns the CLI command for the action that f recommends, or explains why the CLI
// can't be used. It returns "" if f doesn't recommend an action.
func actionText(o diagnose.Overview, f diagnose.Finding, address string) string {
	switch {
	case f.ID != "gone" && !f.Forceable():
		return ""
	case o.NoOperator && f.Forceable():
		return "Config.Operator is not set, so only the program can force-unlock it, with Cluster.ForceUnlock."
	case o.NoOperator:
		return "Config.Operator is not set, so only the program can reform the cluster, with Cluster.Reform. " +
			"If you use a DataDir, you can instead list the missing processes in a file named reform in it. Otherwise, stop all processes and start them again."
	// Suggest the reform command. It needs no process names, because the CLI lists the processes and
	// prompts the user.
	case !f.Forceable():
		return commandLine("reform", address)
	}
	key := f.Key
	for _, k := range o.Waiting {
		if k.Key == f.Key && len(k.Holders) > 0 && k.Holders[0].Fence == f.Fence {
			key = cmp.Or(string(k.KeyBase64), key)
		}
	}
	endOfOptions := ""
	if strings.HasPrefix(key, "-") {
		endOfOptions = "--"
	}
	return commandLine("unlock", endOfOptions, address, ShellWord(quoteKey(key, nil)), strconv.FormatUint(f.Fence, 10))
}

// commandLine returns a distlock command line with the given arguments, omitting empty ones.
func commandLine(words ...string) string {
	return "distlock " + strings.Join(slices.DeleteFunc(words, func(word string) bool { return word == "" }), " ")
}

func latencyTexts(l diagnose.Latency) (median, p99 string) {
	if l.Unknown {
		return "unknown", "unknown"
	}
	return diagnose.Millis(l.Median), diagnose.Millis(l.P99)
}

func votersText(o diagnose.Overview) string {
	v := o.Voters
	margin := ""
	if v.All == 0 {
		return "Voters unknown."
	}
	if v.Answering == v.Needed {
		margin = ", tolerates no failure"
	}
	return fmt.Sprintf("Voters %d of %d, quorum %d%s.", v.Answering, max(v.All, v.Wanted), v.Needed, margin)
}

func witnessText(o diagnose.Overview) string {
	w := o.Witness
	last := "no success yet"
	if !w.LastSuccess.IsZero() {
		last = "last success " + diagnose.Age(o.At.Sub(w.LastSuccess)) + " ago"
	}
	// This process has never read the witness record.
	if !w.InUse && !o.Proven && w.LastSuccess.IsZero() {
		return "Witness unknown, " + last + "."
	}
	if !w.InUse && w.Error != "" {
		return "Witness not in use while its calls fail, " + last + "."
	}
	if !w.InUse {
		return "Witness not in use, " + last + "."
	}
	return fmt.Sprintf("Witness in use, %s, lease %s, takeovers %d.", last, w.LeaseText(), w.Takeovers)
}

func writeKeyPage(w io.Writer, p diagnose.KeyPage) {
	writeKeys(w, p.At, p.Keys)
	for _, k := range p.Keys {
		if k.MoreHolders > 0 && len(k.Holders) > 0 {
			fmt.Fprintf(w, "More holders follow at …/keys?prefix=%s&limit=1&after_fence=%d\n",
				url.QueryEscape(cmp.Or(string(k.KeyBase64), k.Key)), k.Holders[len(k.Holders)-1].Fence)
		}
	}
	if p.Next != "" {
		fmt.Fprintf(w, "More keys follow: after=%s\n", url.QueryEscape(cmp.Or(string(p.NextBase64), p.Next)))
	}
}

// writeKeys writes a table with one row for each holder.
func writeKeys(w io.Writer, now time.Time, keys []diagnose.Key) {
	rows := [][]string{{"KEY", "HELD BY", "FOR", "FENCE", "WHERE", "WAITING", "GAVE UP ON HOLDER", "QUEUE", "EXPIRES IN"}}
	for _, k := range keys {
		row := func(holder, age, fence, where, expiry string) {
			rows = append(rows, []string{
				quoteKey(k.Key, k.KeyBase64), holder, age, fence, where, strconv.Itoa(k.Waiters), strconv.Itoa(k.GaveUp), strings.Join(k.Next, ","),
				expiry,
			})
		}
		for _, h := range k.Holders {
			age := (max(now.Sub(h.Since), 0) + time.Second - 1).Truncate(time.Second)
			atLeast := ""
			if h.SinceUnknown {
				atLeast = ">"
			}
			row(holderCell(h), atLeast+age.String(), strconv.FormatUint(h.Fence, 10), h.Where, secondsText(h.ExpiresIn))
		}
		if k.MoreHolders > 0 {
			row(fmt.Sprintf("(%d more)", k.MoreHolders), "", "", "", "")
		}
		if k.CooldownLeft > 0 {
			row("(cooldown)", "", "", "", secondsText(k.CooldownLeft))
		} else if len(k.Holders)+k.MoreHolders == 0 {
			row("", "", "", "", "")
		}
	}
	writeTable(w, rows)
}

// holderCell returns h as one word, so that scripts can split a row at spaces.
func holderCell(h diagnose.Holder) string {
	if h.Detached {
		return cmp.Or(h.Process, "unknown") + "(detached)"
	}
	return h.Member
}

// secondsText returns a duration rounded up to whole seconds, or "" for 0.
func secondsText(seconds float64) string {
	if seconds == 0 {
		return ""
	}
	return (time.Duration(math.Ceil(seconds)) * time.Second).String()
}

func writeWorstKeys(w io.Writer, now time.Time, keys []diagnose.WorstKey) {
	rows := [][]string{{"WORST IN 1 H", "TIMED OUT", "REFUSED", "LONGEST WAIT", "LAST", "NOTE"}}
	for _, k := range keys {
		note := ""
		if k.Election {
			note = "possible election"
		}
		rows = append(rows, []string{
			quoteKey(k.Key, k.KeyBase64), strconv.Itoa(k.GaveUp + k.Interrupted), strconv.Itoa(k.Refused), diagnose.Millis(k.Longest), diagnose.Age(now.Sub(k.Last)) + " ago", note,
		})
	}
	writeTable(w, rows)
}

// maxColumn is the maximum column width in characters. It fits a pod name of up to 63 characters.
const maxColumn = 63

// writeTable writes rows, which must be of equal length, in aligned columns. A cell wider than
// maxColumn only shifts the rest of its own row.
func writeTable(w io.Writer, rows [][]string) {
	last := len(rows[0]) - 1
	widths := make([]int, last)
	for _, row := range rows {
		for i, text := range row[:last] {
			if n := utf8.RuneCountInString(cell(text)); n <= maxColumn {
				widths[i] = max(widths[i], n)
			}
		}
	}
	for _, row := range rows {
		var line strings.Builder
		for i, text := range row[:last] {
			fmt.Fprintf(&line, "%-*s  ", widths[i], cell(text))
		}
		fmt.Fprintln(w, line.String()+cell(row[last]))
	}
}

func cell(s string) string { return cmp.Or(wire.Printable(s), "-") }

// quoteKey returns the key, as a Go string literal if it has spaces or needs escapes.
func quoteKey(readable string, exact []byte) string {
	key := cmp.Or(string(exact), readable)
	// strconv.Quote leaves U+FFFD unescaped, and wire.Printable would later replace it, so escape it
	// here.
	quoted := strings.ReplaceAll(strconv.Quote(key), "\ufffd", `\ufffd`)
	if len(quoted) != len(key)+2 || strings.Contains(key, " ") {
		return quoted
	}
	return key
}
