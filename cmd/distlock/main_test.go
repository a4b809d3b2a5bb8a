package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/godistlock/distlock/internal/dashboard"
	"github.com/godistlock/distlock/internal/dashboard/diagnose"
)

func TestCommands(t *testing.T) { synctest.Test(t, testCommands) }

func testCommands(t *testing.T) {
	t.Setenv("DISTLOCK_AUTHORIZATION", "anna")
	var forced atomic.Bool
	host := serveOnly(t, &dashboard.Handler{
		Overview: func(context.Context) diagnose.Overview { return diagnose.Overview{From: "shop-2"} },
		Keys: func(_ context.Context, q diagnose.KeyQuery) (diagnose.KeyPage, error) {
			if q.Limit == 1 {
				k := diagnose.Key{Holders: []diagnose.Holder{{Fence: 6}, {Fence: 7}}}
				k.Key, k.KeyBase64 = diagnose.Readable(strings.Replace(q.Prefix, "free", "freedom", 1))
				if k.Key == "crowd" {
					k.MoreHolders = 1
				}
				return diagnose.KeyPage{Keys: []diagnose.Key{k}}, nil
			}
			return diagnose.KeyPage{Keys: []diagnose.Key{{Key: q.Prefix + "|" + q.After}}}, nil
		},
		Operator: func(r *http.Request) (string, error) { return r.Header.Get("Authorization"), nil },
		Force: func(_ context.Context, operator, key string, fence uint64) error {
			if operator != "anna" || key != "a&b" || fence != 7 {
				return diagnose.ErrConflict
			}
			forced.Store(true)
			return nil
		},
	})
	for _, c := range []struct{ args, input, want string }{
		{"top", "", "usage"},
		{"top URL", "", "answered by shop-2"},
		{"ls http://URL/ a& a%26b", "", "a&|a&b"},
		{"unlock URL a&b", "y\n", "usage"},
		{"ls URL a a#b&c", "", "a|a#b&c"},
		{`ls URL "\x00"`, "", `"\x00|"`},
		{"unlock URL a&b seven", "", "usage"},
		{"unlock URL a&b 0", "", "usage"},
		{`unlock URL "" 7`, "", "usage"},
		{"unlock URL a&b 5", "", "no grant"},
		{"unlock URL free 7", "", "no grant"},
		{"unlock URL crowd 5", "", "not confirmed"},
		{`unlock URL "\x00\xff\n" 7`, "", `Force-unlock "\x00\xff\n" with`},
		{"unlock URL a&b 7", "", "not confirmed"},
		{"unlock URL a&b 7", "n\n", "not confirmed"},
		{"ls URL -x", "", "-x|"},
		{"ls URL --json", "", "--json|"},
		{"ls --json URL -- -x", "", `"key":"-x|"`},
		{"unlock URL --yes 7", "", `Force-unlock "--yes" with`},
		{"unlock --yes URL a&b 6", "", "409 Conflict"},
		{"unlock URL a&b 6 -y", "", "409 Conflict"},
		{"unlock URL a&b 6", "y\n", "409 Conflict"},
		{"unlock URL a&b 7", "y\r\n", "Force-unlocked."},
	} {
		var out strings.Builder
		args := strings.Fields(strings.ReplaceAll(c.args, "URL", host+"/debug/locks"))
		err := run(args, strings.NewReader(c.input), &out)
		if got := fmt.Sprint(&out, err); !strings.Contains(got, c.want) || forced.Load() != (c.want == "Force-unlocked.") {
			t.Errorf("%s with input %q: %s, forced %v; want %q", c.args, c.input, got, forced.Load(), c.want)
		}
	}
}

func TestTopFailsUnlessLocksAreGranted(t *testing.T) {
	synctest.Test(t, testTopFailsUnlessLocksAreGranted)
}

func testTopFailsUnlessLocksAreGranted(t *testing.T) {
	proven := diagnose.Overview{Proven: true}
	for name, v := range map[string]diagnose.Facts{
		"granted":                 {Overview: proven},
		"granted, with a warning": {Overview: proven, Rejected: "a peer"},
		"no leader":               {Rejected: "Locks are granted"},
		"grace period":            {Overview: proven, Grace: true},
		"no session":              {Overview: proven, NoSession: true},
		"two clusters":            {Overview: proven, Conflicts: []string{"a"}},
	} {
		host := serveOnly(t, &dashboard.Handler{Open: true, Overview: func(context.Context) diagnose.Overview { return diagnose.Diagnose(v) }})
		if err := run([]string{"top", "http://" + host}, nil, io.Discard); (err == nil) != strings.HasPrefix(name, "granted") {
			t.Errorf("%s: got error %v, want nil if and only if locks are granted", name, err)
		}
	}
}

func TestReform(t *testing.T) { synctest.Test(t, testReform) }

func testReform(t *testing.T) {
	gone := diagnose.Overview{From: "shop-2", Verdict: diagnose.Verdict{Text: "No locks can be granted."}, Gone: []string{"10.0.0.3:7950", "a&b"}}
	healthy := diagnose.Diagnose(diagnose.Facts{Overview: diagnose.Overview{From: "shop-2", Proven: true}})
	const all = "10.0.0.3:7950 a&b"
	for _, c := range []struct {
		args, input string
		healthy     bool
		noOperator  bool
		result      error  // of the reform
		sent        string // the names that reach the server
		want        string // in the error; "" for a success
	}{
		{args: "reform URL", input: "y\n", sent: all},
		{args: "reform URL -yes", sent: all},
		{args: "reform --yes URL", sent: all},
		{args: "reform URL a&b 10.0.0.3:7950", sent: "a&b 10.0.0.3:7950"},
		{args: "reform URL -yes a&b", result: diagnose.ErrConflict, sent: "a&b", want: "409 Conflict"},
		{args: "reform URL", want: "pass the names as arguments or use --yes"},
		{args: "reform URL", input: "n\n", want: "not confirmed"},
		{args: "reform URL -yes", result: diagnose.ErrPending, sent: all, want: `not known yet; check "distlock top" or the log on shop-2`},
		{args: "reform URL -yes", noOperator: true, want: "must set a Config.Operator"},
		{args: "reform URL -yes", healthy: true, want: "nothing to reform: shop-2"},
		{args: "reform URL a&b", healthy: true, want: "nothing to reform"},
		{args: "reform -yes", want: "usage"},
		{args: "reform URL/%zz -yes", want: "check that URL points"},
		{args: "reform HOST/missing -yes", want: "points to the dashboard: 404"},
		{args: "reform HOST/login -yes", want: "not from a dashboard's overview endpoint"},
		{args: "reform HOST/api -yes", want: "not from a dashboard's overview endpoint"},
		{args: "reform HOST/proxy -yes", want: "outcome is unknown"},
	} {
		sent := make(chan string, 1)
		h := &dashboard.Handler{
			Open: true,
			Overview: func(context.Context) diagnose.Overview {
				if c.healthy {
					return healthy
				}
				return gone
			},
			Reform: func(_ context.Context, _ string, names []string) error {
				sent <- strings.Join(names, " ")
				return c.result
			},
		}
		if !c.noOperator {
			h.Operator = func(*http.Request) (string, error) { return "anna", nil }
		}
		mux := http.NewServeMux()
		mux.Handle("/locks/", h)
		mux.Handle("/proxy/overview", h)
		for path, page := range map[string]string{"/login/": "<html>", "/api/": "{}", "/proxy/reform": "<html>"} {
			mux.HandleFunc(path, func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, page) })
		}
		host := serveOnly(t, mux)
		var out strings.Builder
		args := strings.NewReplacer("URL", "http://"+host+"/locks", "HOST", "http://"+host).Replace(c.args)
		err := run(strings.Fields(args), strings.NewReader(c.input), &out)
		close(sent)
		if got := <-sent; got != c.sent || (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%+v: sent %q, error %v", c, got, err)
		}
		shown := strings.Contains(out.String(), "  10.0.0.3:7950\n  a&b\n") && strings.Contains(out.String(), "two processes may hold the same lock")
		if c.sent != "" && !shown || strings.Contains(out.String(), "Reformed.") != (err == nil) {
			t.Errorf("%+v: the output is\n%s", c, &out)
		}
	}
}

func TestReformAsksOnlyWhatMustBeTrue(t *testing.T) {
	for gone, want := range map[string]string{
		"shop-3":        "still running, two processes may hold the same lock.\nHave they all been shut down permanently? [y/N]",
		"10.0.0.3:7950": "or does it belong to another service? [y/N]",
	} {
		h := fakeDashboard(diagnose.Facts{}, nil)
		h.Overview = func(context.Context) diagnose.Overview {
			return diagnose.Overview{From: "shop-2", Gone: []string{gone}}
		}
		var out strings.Builder
		err := run([]string{"reform", "anna:hush@" + serveOnly(t, h)}, strings.NewReader("n\n"), &out)
		if !strings.Contains(out.String(), want) {
			t.Errorf("reform without %s printed %q and returned %v, want %q", gone, &out, err, want)
		}
	}
}

func TestMissingArgumentsAreNamed(t *testing.T) {
	const address = "http://127.0.0.1:1/"
	for _, c := range []struct{ variable, args, want string }{
		{"", "unlock " + address, "unlock is missing KEY and FENCE"},
		{"", "unlock 127.0.0.1:1", "unlock is missing KEY and FENCE"},
		{"", "unlock " + address + " sku-42", "unlock is missing FENCE"},
		{"", "unlock sku-42 7", "unlock is missing URL or FENCE"},
		{"", "pause " + address, "pause is missing KEY"},
		{address, "unlock", "unlock is missing KEY and FENCE"},
		{address, "unlock " + address, "unlock is missing KEY and FENCE"},
		{address, "unlock sku-42", "unlock is missing FENCE"},
		{"", "unlock " + address + " sku-42 7 8", "too many arguments for unlock"},
	} {
		t.Setenv("DISTLOCK_URL", c.variable)
		err := run(strings.Fields(c.args), nil, io.Discard)
		if got, _, _ := strings.Cut(fmt.Sprint(err), "\n"); got != c.want {
			t.Errorf("%s with DISTLOCK_URL=%q: got %q, want %q", c.args, c.variable, got, c.want)
		}
	}
}

// Other holders may keep a shared key, and its first waiter may be waiting for another key too.
func TestUnlockPromisesTheKeyToNobody(t *testing.T) {
	h := fakeDashboard(diagnose.Facts{}, nil)
	h.Keys = func(context.Context, diagnose.KeyQuery) (diagnose.KeyPage, error) {
		return diagnose.KeyPage{Keys: []diagnose.Key{{Key: "k", Mode: "shared", Holders: []diagnose.Holder{{Fence: 7}, {Fence: 8}}}}}, nil
	}
	out, err := try("unlock -y anna:hush@HOST k 7", serveOnly(t, h))
	if err != nil || !strings.Contains(out, "The grant ends") || strings.Contains(out, "freed") {
		t.Errorf("got %v and %q, want a result that only speaks of the grant", err, out)
	}
}
