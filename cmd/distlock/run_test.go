package main

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock"
)

func TestParseRun(t *testing.T) {
	for args, change := range map[string]func(*runOptions){
		"k -- c":       func(*runOptions) {},
		"k c":          func(*runOptions) {},
		"-s -x k c":    func(*runOptions) {},
		"k c -n -- -s": func(o *runOptions) { o.command = []string{"c", "-n", "--", "-s"} },
		"k -- -n":      func(o *runOptions) { o.command = []string{"-n"} },
		"-- -n -- c":   func(o *runOptions) { o.key = "-n" },
		"k -n -- c":    func(o *runOptions) { o.try = true },
		"-w 0 k c":     func(o *runOptions) { o.try = true },
		"-snE0 k c": func(o *runOptions) {
			o.shared = true
			o.try = true
			o.heldCode = 0
		},
		"-w .007 k c":                    func(o *runOptions) { o.wait = 7 * time.Millisecond },
		"--at-least 1m k c":              func(o *runOptions) { o.atLeast = time.Minute },
		"--timeout=2m k c":               func(o *runOptions) { o.wait = 2 * time.Minute },
		"--kill-after 0 --port 7951 k c": func(o *runOptions) { o.killAfter, o.port = 0, 7951 },
	} {
		want := runOptions{key: "k", command: []string{"c"}, killAfter: -1, heldCode: 1}
		change(&want)
		if got, err := parseRun(strings.Fields(args)); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v, %v; want %+v", args, got, err, want)
		}
	}
	for args, want := range map[string]string{
		"": "KEY is missing", "-- echo hello": "KEY is missing", "k": "COMMAND is missing", "k --": "COMMAND is missing",
		"-w": "needs a value", "-w k c": `-w "k"`, "-w -1 k c": `-w "-1"`, "-w NaN k c": "NaN", "-w 99999999999 k c": "28 days",
		"--at-least 1d k c": "--at-least", "-E 256 k c": "0 to 255", "--port x k c": "0 to 65535", "-z k c": `unknown option "-z"`, "--shared=no k c": "takes no value",
		"-n- k c": "takes no value", "k -c true": "without a shell",
	} {
		if _, err := parseRun(strings.Fields(args)); exitCode(err) != exitUsage || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v; want %q", args, err, want)
		}
	}
}

func TestOnlyOthersMakeAKeyHeld(t *testing.T) {
	timeout := context.DeadlineExceeded
	for name, c := range map[string]struct {
		err  error
		wait time.Duration
		want bool
	}{
		"granted":               {nil, time.Millisecond, false},
		"behind others":         {errors.Join(timeout, distlock.ErrBusy), time.Minute, true},
		"grace period":          {timeout, time.Minute, false},
		"no leader":             {errors.Join(timeout, distlock.ErrNoQuorum), time.Millisecond, false},
		"no time for an answer": {timeout, time.Millisecond, true},
	} {
		if got := isStillHeld(c.err, c.wait); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestClientTakesNothingFromTheService(t *testing.T) {
	for _, c := range []struct{ peers, bind, advertise, want string }{
		{"127.0.0.1:7950 localhost:7951", "", "", "127.0.0.1:99 "},
		{"[::1]:7950", "", "", "[::1]:99 "},
		{"127.0.0.1:7950 shop-2:7950", "", "", ":99 "},
		{"_distlock._tcp.shop", "", "", ":99 "},
		{"shop:7950", ":7950", "shop-1:7950", ":99 shop-1:99"},
		{"shop:7950", "10.0.0.0/8:7950", "[fd00::/8]:7950", "10.0.0.0/8:99 [fd00::/8]:99"},
	} {
		service := distlock.Config{Name: strings.Repeat("𝄞", 32), DataDir: "/data", Peers: strings.Fields(c.peers), Bind: c.bind, Advertise: c.advertise}
		got := asClient(service, 99)
		if got.Bind+" "+got.Advertise != c.want || !got.NoVote || got.DataDir != "" || got.Name == service.Name || len(got.Name) > 128 {
			t.Errorf("%+v: asClient() = %v, want addresses %q, NoVote, no DataDir and a new name of at most 128 bytes", c, got, c.want)
		}
	}
}
