//go:build long

package manual

import (
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock"
)

func TestLongFAQListsTheMPLModules(t *testing.T) {
	command := exec.CommandContext(t.Context(), "go", "list", "-deps", "-f", "{{with .Module}}{{.Path}} {{.Dir}}{{end}}", ".")
	command.Dir = root
	out, err := command.Output()
	must(t, err)
	var want []string
	for line := range strings.Lines(string(out)) {
		name, dir, _ := strings.Cut(strings.TrimSpace(line), " ")
		license, _ := os.ReadFile(filepath.Join(dir, "LICENSE"))
		if strings.Contains(string(license), "Mozilla Public License") {
			want = append(want, name)
		}
	}
	slices.Sort(want)
	want = slices.Compact(want)
	got := regexp.MustCompile(`github\.com/hashicorp/[\w-]+`).FindAllString(read(t, "docs/faq.md"), -1)
	if slices.Sort(got); len(want) == 0 || !slices.Equal(got, want) {
		t.Errorf("docs/faq.md lists %q, want %q", got, want)
	}
}

func TestLongClusterRunsOverIPv6(t *testing.T) {
	listener, err := net.Listen("tcp", "[::1]:0")
	if err != nil {
		t.Skip("no IPv6 loopback:", err)
	}
	listener.Close()
	var members []*distlock.Cluster
	var peers []string
	for range 3 {
		member, err := distlock.Join(distlock.Config{
			Bind: "[::1]:0", Peers: peers, Expect: 1, SessionTTL: 5 * time.Second, Secret: strings.Repeat("0123456789abcdef", 2),
		})
		must(t, err)
		defer member.Close()
		members, peers = append(members, member), append(peers, member.Status().Addr)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	lock, err := members[1].Lock(ctx, "sku-42")
	must(t, err)
	defer lock.Unlock(ctx)
	if holders, err := members[2].Holders(ctx, "sku-42"); err != nil || len(holders) != 1 {
		t.Errorf("Holders() = %v, %v; want the lock of another process", holders, err)
	}
}
