package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/godistlock/distlock/internal/dashboard"
	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/wire"
)

// dialog returns where explanations and questions go. With --json, the output has only the result.
func (c *call) dialog() io.Writer {
	if c.json {
		return stderr
	}
	return c.out
}

// confirmed asks question, unless --yes has answered it.
func (c *call) confirmed(question string) bool {
	if c.yes {
		return true
	}
	fmt.Fprint(c.dialog(), question, " [y/N] ")
	reply, _ := bufio.NewReader(c.in).ReadString('\n') // no input means no
	reply = strings.ToLower(strings.TrimSpace(reply))
	return reply == "y" || reply == "yes"
}

// act posts form to the endpoint that is named like the command, and reports a success with text.
func (c *call) act(form url.Values, text string) error {
	if err := c.post(c.name, form); err != nil {
		return err
	}
	if c.json {
		return json.NewEncoder(c.out).Encode(map[string]any{"action": c.name, "done": true})
	}
	_, err := fmt.Fprintln(c.out, text)
	return err
}

// controlJob returns the command trigger, pause or resume. They ask no question, because no
// mistake with them can give a key two holders.
func controlJob(done string) func(*call) error {
	return func(c *call) error {
		key := unquote(c.args[0])
		if key == "" {
			return usageError("%s requires a job key, as listed by \"distlock jobs\"", c.name)
		}
		// The action's status 404 alone would not tell a wrong key from a wrong URL or an old version.
		var page diagnose.JobPage
		if _, err := c.read("jobs", nil, &page); err != nil {
			return err
		}
		isQueued := func(j diagnose.Job) bool {
			return cmp.Or(string(j.KeyBase64), j.Key) == key && j.Triggered && !j.Paused
		}
		if c.name == "pause" && slices.ContainsFunc(page.Jobs, isQueued) {
			return c.act(url.Values{"key": {key}}, done+" Its queued run was cancelled; trigger it again after the resume.")
		}
		return c.act(url.Values{"key": {key}}, done)
	}
}

func (c *call) unlock() error {
	key := unquote(c.args[0])
	fence, err := strconv.ParseUint(c.args[1], 10, 64)
	if err != nil || fence == 0 || key == "" {
		return usageError("unlock requires a key and a fencing token, as listed by \"distlock ls\"")
	}
	var page diagnose.KeyPage
	if _, err := c.read("keys", url.Values{"prefix": {key}, "limit": {"1"}}, &page); err != nil {
		return err
	}
	dashboard.WriteText(c.dialog(), page)
	for _, k := range page.Keys {
		if cmp.Or(string(k.KeyBase64), k.Key) == key && k.CooldownText() != "" {
			return errors.New("nobody holds this key, but " + k.CooldownText())
		}
	}
	if !slices.ContainsFunc(page.Keys, func(k diagnose.Key) bool { return mayHold(k, key, fence) }) {
		return errors.New("no grant matches this key and fencing token")
	}
	if slices.ContainsFunc(page.Keys[0].Holders, func(h diagnose.Holder) bool { return h.Fence == fence && h.Name() == "" }) {
		fmt.Fprintln(c.dialog(), diagnose.UnknownHolder)
	}
	fmt.Fprintln(c.dialog(), "Force-unlocking cancels the holder's context but does not wait for its code to return.\n"+
		"A holder that is paused or ignores its context may still write; only fencing prevents that.")
	// Other holders or a cooldown may keep the key, so only say what becomes of this grant.
	done := "Force-unlocked. The grant ends once the holder is notified or its session expires. Its code may still be running."
	others := ""
	for _, h := range page.Keys[0].Holders {
		if h.Fence == fence && h.OtherKeysText() != "" {
			others = ", together with " + wire.Printable(h.OtherKeysText())
		}
		if h.Fence == fence && h.Cooldown > 0 {
			fmt.Fprintln(c.dialog(), h.CooldownWarning())
			done = "Force-unlocked. The cooldown begins once the holder is notified or its session expires. Its code may still be running."
		}
	}
	if others != "" { // --yes skips the question
		fmt.Fprintf(c.dialog(), "The lock has several keys. This force-unlocks %q%s.\n", key, others)
	}
	if !c.confirmed(fmt.Sprintf("Force-unlock %q with fence %d?", key, fence)) {
		return errors.New("not confirmed; nothing was changed. In a script, pass --yes")
	}
	return c.act(url.Values{"key": {key}, "fence": {fmt.Sprint(fence)}}, done)
}

// mayHold reports whether k is key, and has a holder with fence or holders that are not listed.
func mayHold(k diagnose.Key, key string, fence uint64) bool {
	return cmp.Or(string(k.KeyBase64), k.Key) == key &&
		(k.MoreHolders > 0 || slices.ContainsFunc(k.Holders, func(h diagnose.Holder) bool { return h.Fence == fence }))
}

// isAddress reports whether an entry of Overview.Gone is an address rather than the name of a known
// member. Only such a process can belong to another service.
func isAddress(name string) bool {
	_, _, err := net.SplitHostPort(name)
	return err == nil
}

// reform confirms that the processes which the overview lists as gone have stopped, or belong to
// another service. The server checks that the given names, if there are any, are exactly those.
func (c *call) reform() error {
	o, _, err := c.readOverview()
	if err != nil {
		return err
	}
	line := func(text string) { fmt.Fprintln(c.dialog(), wire.Printable(text)) }
	line(o.Verdict.Text)
	for _, f := range o.Findings {
		line("  " + strings.TrimSpace(f.Text+" "+f.Help))
	}
	if len(o.Gone) == 0 {
		return fmt.Errorf("nothing to reform: %s reports no missing processes; follow the advice above, or retry after 30 seconds without a leader", cell(o.From))
	}
	question, done := "Have they all been shut down permanently?", "Reformed. The new cluster will grant locks after its grace period."
	risk := "If any of them is still running, two processes may hold the same lock."
	if o.Gone[0] == diagnose.UnknownHolders {
		question, done = "Has their work stopped?", "The cluster no longer waits for those locks."
		line("Reform ends the wait for the detached locks and cooldowns that the cluster does not know. It keeps all other locks.")
		line("It treats their holders, named " + diagnose.UnknownHolders + " here, as stopped.")
		line("If the cluster is waiting for pages of jobs, the jobs in those pages lose their pauses and history.")
	} else {
		line("Reform discards all held locks, except detached ones that the witness or a remaining process knows of.")
		line(diagnose.PausesAfterReform)
		line("It starts a new cluster without:")
		for _, name := range o.Gone {
			line("  " + name)
		}
	}
	if slices.ContainsFunc(o.Gone, isAddress) {
		question = "Has each of them been shut down permanently, or does it belong to another service?"
		risk = "If any of them still runs this service, even under another Group, two processes may hold the same lock."
		line("A process with a different Group may keep running if it belongs to another service.")
	}
	line(risk)
	if !o.CanReform {
		return fail(exitForbidden, "not authorized as an operator: the application must set a Config.Operator that accepts "+
			"the credentials in DISTLOCK_AUTHORIZATION or URL; nothing was changed")
	}
	names := c.args
	if len(names) == 0 {
		names = o.Gone
		if !c.confirmed(question) {
			return errors.New("not confirmed; nothing was changed. In a script, pass the names as arguments or use --yes")
		}
	}
	err = c.act(url.Values{"gone": names}, done)
	if exitCode(err) == exitUnknown {
		return fmt.Errorf("%w; check \"distlock top\" or the log on %s for the outcome", err, cell(o.From))
	}
	return err
}
