package main

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock/internal/dashboard/diagnose"
)

func TestURLFromTheEnvironment(t *testing.T) { synctest.Test(t, testURLFromTheEnvironment) }

func testURLFromTheEnvironment(t *testing.T) {
	var asked string
	h := fakeDashboard(proven, nil)
	host := serveOnly(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h.ServeHTTP(w, r)
		asked = strings.TrimSpace(r.URL.Path + " " + r.FormValue("prefix") + r.FormValue("key"))
	}))
	t.Setenv("DISTLOCK_URL", "anna:hush@"+host+"/env/\n")
	for args, want := range map[string]string{
		"top": "/env/overview", "members --json": "/env/overview", "ls": "/env/keys", "ls orders/ a": "/env/keys orders/",
		"ls orders:42 --json": "/env/keys orders:42", `ls "https://a.test/"`: "/env/keys https://a.test/", "ls -- -x": "/env/keys -x",
		"unlock k 7 -y": "/env/unlock k", "unlock -y k 7": "/env/unlock k",
		// An argument wins.
		"top HOST": "/overview", "ls HOST/own/": "/own/keys", "ls http://HOST k": "/keys k", "ls anna:hush@HOST": "/keys",
		"ls HOST k a": "/keys k", "ls HOST/own/ -x": "/own/keys -x", "unlock -y anna:hush@HOST k 7": "/unlock k",
	} {
		if _, err := try(args, host); err != nil || asked != want {
			t.Errorf("%s asks for %q, want %q; %v", args, asked, want, err)
		}
	}
	if _, err := try("reform shop-1:7950", host); asked != "/env/overview" {
		t.Errorf("reform with a name asks for %q; %v", asked, err)
	}
	t.Setenv("DISTLOCK_URL", host)
	if _, err := try("ls HOST", host); asked != "/keys" {
		t.Errorf("ls with the variable as its argument asks for %q; %v", asked, err)
	}
	t.Setenv("DISTLOCK_URL", "")
	if _, err := try("jobs", host); exitCode(err) != exitUsage || !strings.Contains(fmt.Sprint(err), "set DISTLOCK_URL") {
		t.Errorf("without a URL: %v", err)
	}
}

func TestPasswordIsNeverShownOrDialed(t *testing.T) {
	synctest.Test(t, testPasswordIsNeverShownOrDialed)
}

func testPasswordIsNeverShownOrDialed(t *testing.T) {
	host := serveOnly(t, http.HandlerFunc(func(_ http.ResponseWriter, _ *http.Request) { panic(http.ErrAbortHandler) }))
	for _, args := range []string{
		"top anna:hush@HOST", "top hush@HOST", "top HOST/?token=hush", "top anna:12/hush@HOST", "top anna:/hush@HOST", "top anna:12?hush@HOST",
		"top anna:12#hush@HOST", "top anna:a@hush/b@HOST", "top anna:a://hush@HOST", "top shop/anna:hush@HOST", "top http:/anna:hush@HOST",
		"top anna:hush@", "anna:hush@HOST top", "top --url=anna:hush@HOST", "top -uanna:hush HOST", "top --password=hush HOST",
	} {
		if out, err := try(args, host); err == nil || strings.Contains(fmt.Sprint(out, err), "hush") {
			t.Errorf("%s: got output %q and error %v, want an error and no password in either", args, out, err)
		}
	}
	if _, err := try("top anna:a/b@HOST", host); !strings.Contains(fmt.Sprint(err), "%2F") {
		t.Errorf("the error lacks the remedy: %v", err)
	}
}

func TestPasswordArrivesWhole(t *testing.T) { synctest.Test(t, testPasswordArrivesWhole) }

func testPasswordArrivesWhole(t *testing.T) {
	var got string
	h := fakeDashboard(proven, nil)
	host := serveOnly(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, got, _ = r.BasicAuth()
		h.ServeHTTP(w, r)
	}))
	for address, want := range map[string]string{
		"anna:a@b:c+=@HOST": "a@b:c+=", "http://anna:a%2F%3F%23%25@HOST/": "a/?#%", "anna:b@HOST/%40team/": "b",
	} {
		if _, err := try("top "+address, host); err != nil || got != want {
			t.Errorf("%s: the password is %q; %v", address, got, err)
		}
	}
}

func TestTopAdvisesCommandsThatWork(t *testing.T) { synctest.Test(t, testTopAdvisesCommandsThatWork) }

func testTopAdvisesCommandsThatWork(t *testing.T) {
	now := time.Now()
	stuck := diagnose.Key{Key: "k", GaveUp: 9, Holders: []diagnose.Holder{{Member: "shop-1", Fence: 7, Since: now.Add(-time.Hour)}}}
	h := fakeDashboard(proven, nil)
	h.Overview = func(context.Context) diagnose.Overview {
		return diagnose.Diagnose(diagnose.Facts{
			Overview: diagnose.Overview{At: now, Proven: true, Waiting: []diagnose.Key{stuck}}, LastGrants: []time.Time{now.Add(-time.Hour)},
		})
	}
	host := serveOnly(t, h)
	for _, c := range []struct{ variable, args, want string }{
		{"", "top HOST/locks/", "distlock unlock " + host + "/locks/ k 7\n"},
		{"", "top anna:hush@HOST", "distlock unlock $URL k 7\n"},
		{"anna:hush@" + host, "top", "distlock unlock k 7\n"},
	} {
		t.Setenv("DISTLOCK_URL", c.variable)
		if out, err := try(c.args, host); err != nil || !strings.Contains(out, c.want) || strings.Contains(out, "curl") {
			t.Errorf("%s: %v; want %q in\n%s", c.args, err, c.want, out)
		}
	}
}

func TestAnIPv6AddressNeedsBrackets(t *testing.T) {
	if _, err := parseURL("fd00::1:8080"); !strings.Contains(fmt.Sprint(err), "without brackets") {
		t.Errorf("got error %v, want one that names the cause", err)
	}
	if _, err := parseURL("[fd00::1]:8080"); err != nil {
		t.Error(err)
	}
}
