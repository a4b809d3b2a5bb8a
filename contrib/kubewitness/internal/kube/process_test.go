package kube

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"math"
	"strings"
	"testing"
)

func TestHasEnded(t *testing.T) {
	const (
		began   = 30
		alone   = `"containers": [{"name": "shop"}]`
		two     = `"containers": [{"name": "shop"}, {"name": "other"}]`
		setup   = alone + `, "initContainers": [{"name": "other"}]`
		sidecar = alone + `, "initContainers": [{"name": "other", "restartPolicy": "Always"}]`
		debug   = alone + `, "ephemeralContainers": [{"name": "other"}]`
	)
	end := func(name, field string, second int) string {
		return fmt.Sprintf(`{"name": %q, %q: {"terminated": {"finishedAt": "1970-01-01T00:00:%dZ"}}}`, name, field, second)
	}
	list := func(statuses ...string) string { return `"containerStatuses": [` + strings.Join(statuses, ",") + `]` }
	shop, other := end("shop", "state", began+1), end("other", "state", began+1)
	lost := list(`{"name": "shop", "state": {"terminated": {"reason": "ContainerStatusUnknown", "finishedAt": null}}}`)
	for _, c := range []struct {
		name, container, spec, status string
		want                          bool
	}{
		{"no status yet", "shop", alone, "", false},
		{"evicted", "shop", alone, `"phase": "Failed", ` + lost, true},
		{"evicted, and exited with 0", "shop", alone, `"phase": "Succeeded"`, true},
		{"being evicted", "shop", alone, `"phase": "Running", ` + lost, false},
		{"phase Pending", "shop", alone, `"phase": "Pending"`, false},
		{"phase Unknown", "shop", alone, `"phase": "Unknown"`, false},
		{"finished", "shop", two, list(shop), true},
		{"restarted", "shop", alone, list(end("shop", "lastState", began+1)), true},
		{"the status shows the predecessor", "shop", alone, list(end("shop", "state", began-1)), false},
		{"the same second", "shop", alone, list(end("shop", "lastState", began)), false},
		{"lost by the kubelet", "shop", alone, lost, false},
		{"a start that was dated late", "shop", alone, list(`{"name": "shop", "state": {"running": {"startedAt": "1970-01-01T00:00:31Z"}}}`), false},
		{"another container finished", "shop", two, list(other), false},
		{"finished as a sidecar", "other", sidecar, `"initContainerStatuses": [` + other + `]`, true},
		{"unknown, the only one", "", alone, list(shop), true},
		{"unknown, after an init container", "", setup, list(shop), true},
		{"unknown, one of two", "", two, list(shop), false},
		{"unknown, evicted", "", two, `"phase": "Failed"`, true},
		{"unknown, both", "", two, list(shop, other), true},
		{"unknown, a sidecar runs", "", sidecar, list(shop), false},
		{"unknown, a debugger runs", "", debug, list(shop), false},
		{"unknown, no containers", "", "", "", false},
	} {
		var pod podObject
		if err := json.Unmarshal(fmt.Appendf(nil, `{"metadata": {"uid": "u"}, "spec": {%s}, "status": {%s}}`, c.spec, c.status), &pod); err != nil {
			t.Fatal(err)
		}
		if got := (process{pod: "u", container: c.container, began: began}).hasTerminated(&pod); got != c.want {
			t.Errorf("%s: got %v", c.name, got)
		}
	}
}

func TestContainerIn(t *testing.T) {
	const (
		hosts = "70 60 8:1 /var/lib/kubelet/pods/u/etc-hosts /etc/hosts rw - ext4 /dev/sda1 rw\n"
		own   = "71 60 8:1 /var/lib/kubelet/pods/u/containers/shop/0a1b2c3d /dev/termination-log rw - ext4 /dev/sda1 rw\n"
	)
	for _, c := range []struct{ mounts, want string }{
		{hosts + own, "shop"},
		{strings.Replace(own, "/var/lib/kubelet/pods", "", 1), "shop"}, // a disk for the pods
		{hosts, ""},
		{strings.Replace(own, "/u/", "/other/", 1), ""},
		{own + strings.Replace(own, "shop", "proxy", 1), ""},
	} {
		if got := containerIn(c.mounts, "u"); got != c.want {
			t.Errorf("got %q, want %q from\n%s", got, c.want, c.mounts)
		}
	}
}

func TestLongestIDFitsTheRecord(t *testing.T) {
	const uid = "01234567-89ab-cdef-0123-456789abcdef"
	p := process{uid, strings.Repeat("p", 253), uid, strings.Repeat("c", 63), math.MaxInt64, rand.Text()}
	if parsed, ok := parseProcess(p.id()); !ok || parsed != p || len(p.id()) > 512 {
		t.Errorf("%q has %d bytes, and means %v", p.id(), len(p.id()), parsed)
	}
}
