package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/godistlock/distlock/internal/dashboard"
	"github.com/godistlock/distlock/internal/dashboard/diagnose"
)

func TestCommands(t *testing.T) {
	t.Setenv("DISTLOCK_AUTHORIZATION", "anna")
	var forced atomic.Bool
	server := httptest.NewServer(&dashboard.Handler{
		Overview: func(context.Context) diagnose.Overview { return diagnose.Overview{From: "shop-2"} },
		Keys: func(_ context.Context, q diagnose.KeyQuery) (diagnose.KeyPage, error) {
			if q.Limit == 1 {
				k := diagnose.Key{Key: strings.Replace(q.Prefix, "free", "freedom", 1), Holders: []diagnose.Holder{{Fence: 6}, {Fence: 7}}}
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
	defer server.Close()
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
		{`unlock URL "\x00\xff\n" 7`, "", `Force "\x00\xff\n" with`},
		{"unlock URL a&b 7", "", "not confirmed"},
		{"unlock URL a&b 7", "n\n", "not confirmed"},
		{"unlock URL a&b 6", "y\n", "409 Conflict"},
		{"unlock URL a&b 7", "y\r\n", "Forced."},
	} {
		var out strings.Builder
		args := strings.Fields(strings.ReplaceAll(c.args, "URL", server.Listener.Addr().String()+"/debug/locks"))
		err := run(args, strings.NewReader(c.input), &out)
		if got := fmt.Sprint(&out, err); !strings.Contains(got, c.want) || forced.Load() != (c.want == "Forced.") {
			t.Errorf("%s with input %q: %s, forced %v; want %q", c.args, c.input, got, forced.Load(), c.want)
		}
	}
}

func TestTopFailsUnlessLocksAreGranted(t *testing.T) {
	proven := diagnose.Overview{Proven: true}
	for name, v := range map[string]diagnose.Facts{
		"granted":                 {Overview: proven},
		"granted, with a warning": {Overview: proven, Rejected: "a peer"},
		"no leader":               {Rejected: "Locks are granted"},
		"grace period":            {Overview: proven, Grace: true},
		"two clusters":            {Overview: proven, Conflicts: []string{"a"}},
	} {
		server := httptest.NewServer(&dashboard.Handler{Overview: func(context.Context) diagnose.Overview { return diagnose.Diagnose(v) }})
		if err := run([]string{"top", server.URL}, nil, io.Discard); (err == nil) != strings.HasPrefix(name, "granted") {
			t.Errorf("%s: %v", name, err)
		}
		server.Close()
	}
}
