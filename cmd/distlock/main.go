// Distlock shows and forces the locks of a cluster, and reforms it, through the HTTP endpoints of
// any process.
package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

var errUsage = errors.New(`usage:
  distlock top URL                  show findings and waiting keys; exit 1 unless locks are granted
  distlock ls URL [PREFIX [AFTER]]  list up to 1,000 keys in use
  distlock unlock URL KEY FENCE     force a lock, after a confirmation
  distlock reform URL [NAME...]     confirm that the missing processes are gone for good; asks
                                    unless you give all their names, or -yes
URL is the address of the dashboard, for example http://shop-2:8080/debug/locks/.
KEY and PREFIX may be in double quotes with escapes, as ls prints them.
DISTLOCK_AUTHORIZATION sets the Authorization header. URL may also contain user:password@`)

func main() {
	if err := run(os.Args[1:], os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "distlock:", err)
		os.Exit(1)
	}
}

func run(args []string, in io.Reader, out io.Writer) error {
	yes := false
	if len(args) > 0 && args[0] == "reform" { // for the other commands, -yes may be a key
		rest := slices.DeleteFunc(slices.Clone(args), func(arg string) bool { return arg == "-yes" || arg == "--yes" })
		yes, args = len(rest) < len(args), rest
	}
	if len(args) < 2 {
		return errUsage
	}
	command, base, args := args[0], strings.TrimSuffix(args[1], "/")+"/", args[2:]
	if !strings.Contains(base, "://") {
		base = "http://" + base
	}
	switch {
	case command == "top" && len(args) == 0:
		return expect(out, base, `^\S+ Locks are granted`, "the answer does not say that locks are granted")
	case command == "ls" && len(args) <= 2:
		args = append(args, "", "") // AFTER is escaped already: the previous page prints it so
		after, err := url.QueryUnescape(args[1])
		if err != nil {
			return err
		}
		_, err = call(out, http.MethodGet, base+"keys?"+url.Values{"prefix": {unquote(args[0])}, "after": {after}}.Encode(), nil)
		return err
	case command == "unlock" && len(args) == 2:
		if fence, err := strconv.ParseUint(args[1], 10, 64); err == nil && fence > 0 && unquote(args[0]) != "" {
			return unlock(in, out, base, unquote(args[0]), fmt.Sprint(fence))
		}
	case command == "reform":
		return reform(in, out, base, args, yes)
	}
	return errUsage
}

func unquote(key string) string {
	if exact, err := strconv.Unquote(key); err == nil && key[0] == '"' {
		return exact
	}
	return key
}

// expect copies a page to out, and fails with problem unless the page matches pattern.
func expect(out io.Writer, address, pattern, problem string) error {
	var page strings.Builder
	_, err := call(io.MultiWriter(out, &page), http.MethodGet, address, nil)
	if err == nil && !regexp.MustCompile(pattern).MatchString(page.String()) {
		return errors.New(problem)
	}
	return err
}

func unlock(in io.Reader, out io.Writer, base, key, fence string) error {
	// A row has the key, perhaps in quotes, and then the fence or a count of unlisted holders.
	quoted := strconv.Quote(key)
	row := `(?m)^"?` + regexp.QuoteMeta(quoted[1:len(quoted)-1]) + `"?  .* (` + fence + `|more\)) `
	if err := expect(out, base+"keys?limit=1&prefix="+url.QueryEscape(key), row, "no grant has this key and fence"); err != nil {
		return err
	}
	fmt.Fprintln(out, "A paused holder may still write later; only a fence check rejects such a write.")
	fmt.Fprintf(out, "Force %q with fence %s? [y/N] ", key, fence)
	if !confirmed(in) {
		return errors.New("not confirmed; nothing was changed")
	}
	status, err := call(out, http.MethodPost, base+"unlock", url.Values{"key": {key}, "fence": {fence}})
	if status == http.StatusNoContent {
		_, err = fmt.Fprintln(out, "Forced. The key is free when the holder confirms or its session expires.")
	}
	return err
}

func confirmed(in io.Reader) bool {
	reply, _ := bufio.NewReader(in).ReadString('\n') // no input means no
	reply = strings.ToLower(strings.TrimSpace(reply))
	return reply == "y" || reply == "yes"
}

// overview has the fields of the endpoint "overview" that reform needs.
type overview struct {
	From      string
	Verdict   struct{ Text string }
	Findings  []struct{ Text, Help string }
	Gone      []string
	CanReform bool `json:"can_reform"`
}

func readOverview(base string) (o overview, err error) {
	var page bytes.Buffer
	if _, err := call(&page, http.MethodGet, base+"overview", nil); err != nil {
		return o, fmt.Errorf("cannot read the overview; check that URL is the address of the dashboard: %w", err)
	}
	if json.Unmarshal(page.Bytes(), &o) != nil || o.Verdict.Text == "" {
		return o, errors.New("the answer is no overview; check that URL is the address of the dashboard")
	}
	return o, nil
}

// reform confirms that the processes which the overview lists as gone have stopped. The server
// checks that names, if there are any, are exactly those.
func reform(in io.Reader, out io.Writer, base string, names []string, yes bool) error {
	o, err := readOverview(base)
	if err != nil {
		return err
	}
	fmt.Fprintln(out, o.Verdict.Text)
	for _, f := range o.Findings {
		fmt.Fprintln(out, " ", strings.TrimSpace(f.Text+" "+f.Help))
	}
	if len(o.Gone) == 0 {
		return fmt.Errorf("nothing to reform: %s lists no process as gone; it does so only after it has waited for half a minute", o.From)
	}
	fmt.Fprintf(out, "Reform ends any held locks, and starts a new cluster without:\n  %s\n", strings.Join(o.Gone, "\n  "))
	fmt.Fprintln(out, "If one of them still runs, two processes may hold the same lock.")
	if !o.CanReform {
		return errors.New("you are no operator: the application must set Config.Operator, and it must accept " +
			"the credentials in DISTLOCK_AUTHORIZATION or URL; nothing was changed")
	}
	if len(names) == 0 {
		if names = o.Gone; !yes {
			fmt.Fprint(out, "Have all of them stopped for good? [y/N] ")
			if !confirmed(in) {
				return errors.New("not confirmed; nothing was changed. In a script, give the names as arguments, or -yes")
			}
		}
	}
	switch status, err := call(io.Discard, http.MethodPost, base+"reform", url.Values{"gone": names}); {
	case status == http.StatusNoContent:
		_, err = fmt.Fprintln(out, "Reformed. The new cluster grants locks after its grace period.")
		return err
	case status == http.StatusAccepted:
		return fmt.Errorf("%w; \"distlock top\" and the log of %s show the outcome", err, o.From)
	case err == nil:
		return errors.New("the answer does not come from the dashboard, so the outcome is unknown")
	default:
		return err
	}
}

// call sends a request, copies the answer to out, and returns its status, or 0 if there is none. It
// follows no redirect, because a login page would look like a success.
func call(out io.Writer, method, address string, form url.Values) (status int, _ error) {
	r, err := http.NewRequest(method, address, strings.NewReader(form.Encode()))
	if err != nil {
		return 0, err
	}
	r.Header.Set("Accept", "text/plain")
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	if credentials := os.Getenv("DISTLOCK_AUTHORIZATION"); credentials != "" {
		r.Header.Set("Authorization", credentials)
	}
	client := http.Client{Timeout: 10 * time.Second}
	client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	answer, err := client.Do(r)
	if err != nil {
		return 0, err
	}
	defer answer.Body.Close()
	switch answer.StatusCode {
	case http.StatusOK:
		_, err = io.Copy(out, answer.Body)
	case http.StatusNoContent:
	default:
		reason, _ := io.ReadAll(io.LimitReader(answer.Body, 4096)) // the status alone is enough
		err = fmt.Errorf("%s: %s", answer.Status, strings.TrimSpace(string(reason)))
	}
	return answer.StatusCode, err
}
