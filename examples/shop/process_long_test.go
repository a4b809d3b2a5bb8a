//go:build long && unix

package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock"
)

// running is the program, running as a real process.
type running struct {
	cmd    *exec.Cmd
	tmp    string // its TMPDIR
	out    *bufio.Reader
	said   strings.Builder
	logged chan string // receives all logs after the last process has exited
}

func startShop(t *testing.T, d database, args ...string) *running {
	t.Helper()
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	args = append([]string{"-v", "-duration", "1s", "-database", string(d.kind), "-dsn", d.dsn}, args...)
	r := &running{cmd: exec.Command(exe, args...), tmp: t.TempDir(), logged: make(chan string, 1)}
	r.cmd.Env = append(os.Environ(), playShop+"=1", "TMPDIR="+r.tmp)
	out, err := r.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	r.out = bufio.NewReader(out)
	log, theirs, err := os.Pipe() // the shops inherit the pipe; it ends with the last shop
	if err != nil {
		t.Fatal(err)
	}
	r.cmd.Stderr = theirs
	if err := r.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	theirs.Close()
	t.Cleanup(func() { r.cmd.Process.Kill() })
	go func() { // ended by the end of the last shop
		all, _ := io.ReadAll(log)
		log.Close()
		r.logged <- string(all)
	}()
	return r
}

// until reads lines until one contains text. If text is empty, it reads all lines.
func (r *running) until(t *testing.T, text string) {
	t.Helper()
	for {
		line, err := r.out.ReadString('\n')
		r.said.WriteString(line)
		switch {
		case text != "" && strings.Contains(line, text):
			return
		case err != nil && text == "":
			return
		case err != nil:
			r.end(t)
			t.Fatalf("it ended without %q:\n%s", text, &r.said)
		}
	}
}

// end waits until all processes have exited. It returns the parent's exit code and all logs.
func (r *running) end(t *testing.T) (code int, logged string) {
	t.Helper()
	r.cmd.Wait()
	select {
	case logged = <-r.logged:
	case <-time.After(time.Minute):
		t.Fatalf("a minute after its end a shop is still there:\n%s", &r.said)
	}
	return r.cmd.ProcessState.ExitCode(), logged
}

// leftNothing checks that the program removed its files and schemas.
func (r *running) leftNothing(t *testing.T, d database) {
	t.Helper()
	entries, err := os.ReadDir(r.tmp)
	if err != nil || len(entries) > 0 {
		t.Errorf("left: %v, %v", entries, err)
	}
	if d.kind != distlock.Postgres {
		return
	}
	db, err := ledger{Database: d.kind, DSN: d.dsn, Schema: "public"}.open()
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	var schemas int
	prefix := fmt.Sprintf("%s%d_", schemaPrefix, r.cmd.Process.Pid)
	err = db.QueryRowContext(t.Context(), `SELECT count(*) FROM pg_namespace WHERE starts_with(nspname, $1)`, prefix).Scan(&schemas)
	if err != nil || schemas > 0 {
		t.Errorf("%d schemas left, %v", schemas, err)
	}
}

// line holds the numbers of one line of the table.
type line struct{ orders, oversold, attempted, rejected int }

func table(said string) map[mode]line {
	lines := make(map[mode]line)
	for text := range strings.Lines(said) {
		var m mode
		var l line
		if n, _ := fmt.Sscan(text, &m, &l.orders, &l.oversold, &l.attempted, &l.rejected); n == 5 {
			lines[m] = l
		}
	}
	return lines
}

// TestLongShop runs all modes. The modes with locks pause a holder once on a follower and once on
// the leader.
func TestLongShop(t *testing.T) {
	t.Parallel()
	for _, d := range databases(t) {
		t.Run(string(d.kind), func(t *testing.T) {
			t.Parallel()
			r := startShop(t, d)
			r.until(t, "")
			code, logged := r.end(t)
			said := r.said.String()
			lines := table(said)
			n, l, f := lines[none], lines[locks], lines[fences]
			ok := code == 0 && strings.HasSuffix(said, "\nOK\n") &&
				n.oversold > 0 && n.attempted > 0 && n.rejected == 0 &&
				l.oversold > 0 && l.attempted >= 2 && l.rejected == 0 &&
				f.orders > 0 && f.oversold == 0 && f.attempted >= 2 && f.rejected == f.attempted
			for text, times := range map[string]int{"(follower)": 2, "(leader)": 2, "late write was applied": 2, "late write was rejected": 2} {
				ok = ok && strings.Count(said, text) == times
			}
			if !ok {
				t.Errorf("code %d, output:\n%s\nlogs:\n%s", code, said, logged)
			}
			r.leftNothing(t, d)
		})
	}
}

// The program cleans up even if it is interrupted while a shop is paused.
func TestLongShopInterrupted(t *testing.T) {
	t.Parallel()
	for _, d := range databases(t) {
		t.Run(string(d.kind), func(t *testing.T) {
			t.Parallel()
			r := startShop(t, d, "-mode", "fences")
			r.until(t, "is paused with fence")
			if err := r.cmd.Process.Signal(os.Interrupt); err != nil {
				t.Fatal(err)
			}
			r.until(t, "")
			if code, logged := r.end(t); code != 1 || !strings.Contains(r.said.String(), "FAILED: mode fences: ") ||
				strings.Contains(r.said.String(), "signal: killed") {
				t.Errorf("code %d, output:\n%s\nlogs:\n%s", code, &r.said, logged)
			}
			r.leftNothing(t, d)
		})
	}
}

// Even a paused shop exits when the program is killed.
func TestLongShopKilled(t *testing.T) {
	t.Parallel()
	r := startShop(t, database{kind: distlock.SQLite}, "-mode", "fences")
	r.until(t, "is paused with fence")
	if err := r.cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	r.until(t, "")
	r.end(t)
}

// Two of three shops are killed. Shops with new names and ports replace them, without an operator.
func TestLongShopsReplaceALostMajority(t *testing.T) {
	t.Setenv(playShop, "1") // for the shops
	for _, d := range databases(t) {
		t.Run(string(d.kind), func(t *testing.T) {
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			ctx := t.Context()
			o := options{database: d.kind, dsn: d.dsn}
			b := newLedger(o, t.TempDir(), fences)
			db, err := b.open()
			must(err)
			defer db.Close()
			defer b.drop(context.WithoutCancel(ctx), db)
			must(b.create(ctx, db))
			shops, err := open(ctx, o, b, fences, "shop-1", "shop-2", "shop-3")
			defer func() { must(closeAll(shops)) }()
			orderFromAll := func() {
				t.Helper()
				must(err)
				must(awaitVoters(ctx, shops))
				for _, p := range shops {
					must(order(ctx, http.DefaultClient, p))
				}
			}
			orderFromAll()

			for _, p := range shops[:2] {
				must(p.Kill())
			}
			closeAll(shops[:2]) // reports the kills
			replacements, err := open(ctx, o, b, fences, "shop-4", "shop-5")
			shops = append(replacements, shops[2])
			orderFromAll()
			if got, err := b.count(ctx, db, fences); err != nil || got != (result{orders: 6}) {
				t.Errorf("%+v, %v; want 6 orders with rising fences", got, err)
			}
		})
	}
}
