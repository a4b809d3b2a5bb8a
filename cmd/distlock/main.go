// Distlock shows and forces the locks of a cluster through the HTTP endpoints of any process.
package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"
)

var errUsage = errors.New(`usage:
  distlock top URL                  show findings and waiting keys; exit 1 unless locks are granted
  distlock ls URL [PREFIX [AFTER]]  list up to 1,000 keys in use
  distlock unlock URL KEY FENCE     force a lock, after a confirmation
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
		return call(out, http.MethodGet, base+"keys?"+url.Values{"prefix": {unquote(args[0])}, "after": {after}}.Encode(), nil)
	case command == "unlock" && len(args) == 2:
		if fence, err := strconv.ParseUint(args[1], 10, 64); err == nil && fence > 0 && unquote(args[0]) != "" {
			return unlock(in, out, base, unquote(args[0]), fmt.Sprint(fence))
		}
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
	err := call(io.MultiWriter(out, &page), http.MethodGet, address, nil)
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
	reply, _ := bufio.NewReader(in).ReadString('\n') // no input means no
	if reply = strings.ToLower(strings.TrimSpace(reply)); reply != "y" && reply != "yes" {
		return errors.New("not confirmed; nothing was changed")
	}
	return call(out, http.MethodPost, base+"unlock", url.Values{"key": {key}, "fence": {fence}})
}

// call sends a request and copies the answer to out. It follows no redirect, because a login page
// would look like a success.
func call(out io.Writer, method, address string, form url.Values) error {
	r, err := http.NewRequest(method, address, strings.NewReader(form.Encode()))
	if err != nil {
		return err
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
		return err
	}
	defer answer.Body.Close()
	switch answer.StatusCode {
	case http.StatusOK:
		_, err = io.Copy(out, answer.Body)
	case http.StatusNoContent:
		_, err = fmt.Fprintln(out, "Forced. The key is free when the holder confirms or its session expires.")
	default:
		reason, _ := io.ReadAll(io.LimitReader(answer.Body, 4096)) // the status alone is enough
		err = fmt.Errorf("%s: %s", answer.Status, strings.TrimSpace(string(reason)))
	}
	return err
}
