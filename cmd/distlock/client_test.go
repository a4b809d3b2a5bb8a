package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/dashboard"
	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/sim/simnet"
)

// try runs the command with args, in which HOST stands for host.
func try(args, host string) (out string, err error) {
	defer func(w io.Writer) { stderr = w }(stderr)
	stderr = io.Discard
	var b strings.Builder
	err = run(strings.Fields(strings.ReplaceAll(args, "HOST", host)), strings.NewReader(""), &b)
	return b.String(), err
}

// serveOnly starts a server with h, and returns its address. The network is simulated, so that the
// command's timeout runs in virtual time. A request for another host fails the test, and is not
// sent.
func serveOnly(t *testing.T, h http.Handler) string {
	network := simnet.New(1).Host("127.0.0.1")
	listener, _, err := network.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: h}
	go server.Serve(listener) // returns on Close
	host := listener.Addr().String()
	before := http.DefaultTransport
	http.DefaultTransport = &http.Transport{DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
		if addr != host {
			t.Errorf("the command dials %s", addr)
			return nil, net.ErrClosed
		}
		return network.Dial(ctx, addr)
	}}
	t.Cleanup(func() {
		http.DefaultTransport = before
		server.Close()
	})
	return host
}

// fakeDashboard has one key, k, with the fence 7. Forcing it returns forced.
func fakeDashboard(facts diagnose.Facts, forced error) *dashboard.Handler {
	facts.From = "shop-2"
	facts.At = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	key := diagnose.Key{Key: "k", Holders: []diagnose.Holder{{Member: "shop-1", Fence: 7, Since: facts.At}}}
	facts.Waiting = []diagnose.Key{key}
	return &dashboard.Handler{
		Open:     true,
		Overview: func(context.Context) diagnose.Overview { return diagnose.Diagnose(facts) },
		Keys: func(context.Context, diagnose.KeyQuery) (diagnose.KeyPage, error) {
			if !facts.Proven {
				return diagnose.KeyPage{}, errors.New("no leader")
			}
			return diagnose.KeyPage{At: facts.At, Keys: facts.Waiting, Next: "k"}, nil
		},
		LastKeys: func(context.Context, diagnose.KeyQuery) (diagnose.KnownKeys, error) {
			return diagnose.KnownKeys{}, errors.New("no copy")
		},
		Operator: func(r *http.Request) (string, error) {
			if name, _, ok := r.BasicAuth(); ok {
				return name, nil
			}
			return "", errors.New("log in")
		},
		Force: func(context.Context, string, string, uint64) error { return forced },
	}
}

var proven = diagnose.Facts{Overview: diagnose.Overview{Proven: true}}

func TestExitCodes(t *testing.T) { synctest.Test(t, testExitCodes) }

func testExitCodes(t *testing.T) {
	mux := http.NewServeMux()
	good := fakeDashboard(proven, nil)
	mux.Handle("/good/", good)
	mux.Handle("/exact", good)
	mux.Handle("/old/overview", good)
	mux.Handle("/lost-reply/keys", good)
	mux.HandleFunc("/lost-reply/unlock", func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	mux.Handle("/slow/", fakeDashboard(proven, diagnose.ErrPending))
	mux.Handle("/minority/", fakeDashboard(diagnose.Facts{}, nil))
	mux.Handle("/stopped/", fakeDashboard(diagnose.Facts{Stopped: true}, nil))
	mux.Handle("/grace/", fakeDashboard(diagnose.Facts{Overview: proven.Overview, Grace: true}, nil))
	for path, refusesAll := range map[string]bool{"/reserve/": false, "/full/": true} {
		memory := diagnose.Memory{Used: 1, Limit: 1, RefusesDetached: true, RefusesAll: refusesAll}
		mux.Handle(path, fakeDashboard(diagnose.Facts{Overview: proven.Overview, Memory: memory}, nil))
	}
	mux.Handle("/redirect/", http.RedirectHandler("/good/overview", http.StatusFound))
	for path, status := range map[string]int{"/shop/": 200, "/login/": 401, "/proxy/": 503} {
		mux.HandleFunc(path, func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "<html>\x1b[2J", status) })
	}
	host := serveOnly(t, mux)
	for args, want := range map[string]int{
		"top HOST/good": 0, "top HOST/exact": 0, "top HOST/minority": exitNoMajority, "top HOST/grace": exitFailure,
		"top HOST/reserve": 0, "top HOST/full": exitFailure,
		"top HOST/missing": exitWrongURL, "top HOST/shop": exitWrongURL, "top HOST/redirect": exitWrongURL,
		"top HOST/proxy": exitWrongURL, "top HOST/stopped": exitWrongURL, "top HOST/login": exitForbidden,
		"top anna:hush%zz@HOST": exitWrongURL, "top ftp://anna:hush@HOST": exitWrongURL,
		"top": exitUsage, "top HOST/good more": exitUsage, "top --jsn HOST/good": exitUsage,
		"ls HOST/good": 0, "ls HOST/minority": exitNoMajority, "ls HOST/proxy": exitWrongURL, "ls HOST/shop": exitWrongURL,
		"ls HOST/stopped": exitWrongURL, "ls HOST/good k %zz": exitUsage,
		"unlock -y anna:hush@HOST/good k 7": 0, "unlock -y anna:hush@HOST/exact k 7": 0,
		"unlock -y HOST/good k 7": exitForbidden, "unlock -y anna:hush@HOST/good k 8": exitFailure,
		"unlock -y anna:hush@HOST/slow k 7": exitUnknown, "unlock -y HOST/lost-reply k 7": exitUnknown,
		"members HOST/good": 0, "members HOST/minority": exitNoMajority, "members HOST/missing": exitWrongURL,
		"jobs HOST/old": exitFailure, "jobs HOST/missing": exitWrongURL, "pause HOST/old k": exitFailure,
		"pause HOST/missing k": exitWrongURL, "pause HOST/good": exitUsage, `pause HOST/good ""`: exitUsage,
		"version": 0, "version 2": exitUsage, "stop HOST/good": exitUsage, "stop": exitUsage,
	} {
		name, rest, _ := strings.Cut(args, " ")
		for _, option := range []string{"", "--exit-codes", "--json"} {
			want := want
			if option == "" && (name == "top" || name == "ls" || name == "unlock") {
				want = min(want, 1)
			}
			out, err := try(name+" "+option+" "+rest, host)
			if exitCode(err) != want || strings.Contains(fmt.Sprint(err), "hush") || strings.Contains(fmt.Sprint(err), "\x1b") {
				t.Errorf("%s %s: exit code %d, want %d: %v", args, option, exitCode(err), want, err)
			}
			if option == "--json" && (err == nil || out != "") && !json.Valid([]byte(out)) {
				t.Errorf("%s --json prints %s", args, out)
			}
		}
	}
}

func TestTextIsThatOfTheEndpoints(t *testing.T) { synctest.Test(t, testTextIsThatOfTheEndpoints) }

func testTextIsThatOfTheEndpoints(t *testing.T) {
	h := fakeDashboard(proven, nil)
	host := serveOnly(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Accept") != "application/json" {
			t.Errorf("the command asks %s for %s", r.URL, r.Header.Get("Accept"))
		}
		h.ServeHTTP(w, r)
	}))
	for args, path := range map[string]string{"top HOST": "/", "ls HOST": "/keys"} {
		r := httptest.NewRequest(http.MethodGet, path, nil)
		want := httptest.NewRecorder()
		r.Header.Set("Accept", "text/plain")
		h.ServeHTTP(want, r)
		if got, err := try(args, "http://"+host); err != nil || got != want.Body.String() {
			t.Errorf("%s: %v\n%s\nwant\n%s", args, err, got, want.Body)
		}
	}
}

func TestMembersBeyondTheOverview(t *testing.T) { synctest.Test(t, testMembersBeyondTheOverview) }

func testMembersBeyondTheOverview(t *testing.T) {
	facts := proven
	facts.Leader.Name = "a"
	facts.Clients.All = 2
	facts.Members = []diagnose.Member{
		{Name: "a", Role: diagnose.Voter, Behind: new(uint64)}, {Name: "paused", Role: diagnose.Voter}, {Name: "b", Role: diagnose.Client, Behind: new(uint64)},
	}
	h := fakeDashboard(facts, nil)
	h.Status = func() any {
		return distlock.Status{Members: []distlock.Member{{Name: "b"}, {Name: "c\x1b", Role: distlock.Client}, {Name: "d", State: distlock.Left}}}
	}
	host := serveOnly(t, h)
	out, err := try("members HOST", "http://"+host)
	const want = "NAME ADDRESS ROLE STATE BEHIND a - leader - 0 paused - voter - - b - client - 0 c? - client - 0"
	if err != nil || strings.Join(strings.Fields(out), " ") != want {
		t.Errorf("got error %v and output:\n%s\nwant nil and the fields %q", err, out, want)
	}
}

func TestHelp(t *testing.T) {
	for args, want := range map[string]string{
		"--help": usage, "-h": usage, "help": usage, "ls --help": usage, "top HOST -h": usage, "pause HOST k --help": usage,
		"run --help": runUsage, "run k -h": runUsage, "help run": runUsage,
	} {
		if out, err := try(args, "%"); err != nil || out != want {
			t.Errorf("%s: got error %v and output:\n%s\nwant nil and:\n%s", args, err, out, want)
		}
	}
	for name := range commands {
		if !strings.Contains(usage, "\n  distlock "+name+" URL") {
			t.Errorf("the help lacks %s", name)
		}
	}
	if err := run(nil, nil, io.Discard); exitCode(err) != 1 || !strings.Contains(err.Error(), "usage:") {
		t.Errorf("without arguments: exit code %d: %v", exitCode(err), err)
	}
}

func TestReadingAPrivateDashboard(t *testing.T) {
	h := fakeDashboard(diagnose.Facts{Overview: diagnose.Overview{Proven: true}}, nil)
	h.Open = false
	host := serveOnly(t, h)
	for _, command := range []string{"top", "ls", "members"} {
		if _, err := try("--exit-codes "+command+" anna:hush@HOST", host); err != nil {
			t.Errorf("%s with a password: %v", command, err)
		}
		for header, want := range map[string]string{"": "no credentials were sent", "Bearer wrong": "were not accepted"} {
			t.Setenv("DISTLOCK_AUTHORIZATION", header)
			if _, err := try("--exit-codes "+command+" HOST", host); exitCode(err) != exitForbidden || !strings.Contains(err.Error(), want) {
				t.Errorf("%s with the header %q: got %v, want code %d and %q", command, header, err, exitForbidden, want)
			}
		}
		t.Setenv("DISTLOCK_AUTHORIZATION", "")
	}
}

func TestUnlockNamesTheCooldown(t *testing.T) {
	h := fakeDashboard(diagnose.Facts{}, nil)
	h.Keys = func(context.Context, diagnose.KeyQuery) (diagnose.KeyPage, error) {
		return diagnose.KeyPage{Keys: []diagnose.Key{{Key: "k", Holders: []diagnose.Holder{{Member: "shop-1", Fence: 7, Cooldown: 600}}}}}, nil
	}
	out, err := try("unlock -y anna:hush@HOST k 7", serveOnly(t, h))
	if err != nil || !strings.Contains(out, "blocks the key for another 10 min") || strings.Contains(out, "is freed") {
		t.Errorf("got %v and %q, want the cooldown", err, out)
	}
}
