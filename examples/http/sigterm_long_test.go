//go:build long && unix

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/godistlock/distlock"
)

// slow is a running order at a shop in "slow" mode.
type slow struct {
	body   *io.PipeWriter
	answer chan string // its status and text
}

// send sends an order and returns once its handler runs, which is when the server asks for the
// body.
func send(t *testing.T, s *shop) *slow {
	t.Helper()
	reader, writer := io.Pipe()
	body := &notifyingBody{Reader: reader, once: make(chan struct{})}
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+s.web+"/order", body)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Expect", "100-continue")
	o := &slow{body: writer, answer: make(chan string, 1)}
	go func() { // ends with the answer, or with the test
		client := http.Client{Transport: &http.Transport{ExpectContinueTimeout: time.Hour}}
		defer client.CloseIdleConnections()
		resp, err := client.Do(req)
		if err != nil {
			o.answer <- err.Error()
			return
		}
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		o.answer <- fmt.Sprintf("%d %s%v", resp.StatusCode, text, err)
	}()
	select {
	case <-body.once:
	case output := <-o.answer:
		t.Fatalf("an order answered %q before it was under way", output)
	case <-t.Context().Done():
	}
	return o
}

// notifyingBody is a request body that signals its first read.
type notifyingBody struct {
	io.Reader
	once  chan struct{}
	begun bool
}

func (a *notifyingBody) Read(p []byte) (int, error) {
	if !a.begun {
		a.begun = true
		close(a.once)
	}
	return a.Reader.Read(p)
}

func (o *slow) goOn(t *testing.T) {
	t.Helper()
	if _, err := o.body.Write([]byte{1}); err != nil {
		t.Fatal(err)
	}
}

// sold waits for the answer 200 and returns its fence.
func (o *slow) sold(t *testing.T) (fence uint64) {
	t.Helper()
	select {
	case output := <-o.answer:
		if _, err := fmt.Sscanf(output, "200 sold under fence %d", &fence); err != nil {
			t.Fatalf("an order that was under way answered %q", output)
		}
	case <-time.After(20 * time.Second):
		t.Fatal("an order that was under way is not answered")
	}
	return fence
}

// When SIGTERM arrives, one order holds the lock, one waits for it and one has not requested it
// yet. The shop serves all three and rejects later orders. Then it leaves, and the lock is free.
func TestLongSIGTERMFinishesRunningOrders(t *testing.T) {
	t.Parallel()
	for name, dir := range map[string]string{"memory": "", "durable": t.TempDir()} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			shop, other := shopAndOther(t, dir)
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			kept := &http.Client{Transport: &http.Transport{}} // keeps its connection
			resp, err := kept.Get("http://" + shop.web + "/")
			if err != nil {
				t.Fatal(err)
			}
			io.Copy(io.Discard, resp.Body)
			resp.Body.Close()

			holds, waits, reads := send(t, shop), send(t, shop), send(t, shop)
			holds.goOn(t)
			within(t, 10*time.Second, "an order holds the lock", func() bool { h, w := inUse(t, ctx, other); return h == 1 && w == 0 })
			waits.goOn(t)
			within(t, 10*time.Second, "another waits for it", func() bool { h, w := inUse(t, ctx, other); return h == 1 && w == 1 })

			if err := shop.cmd.Process.Signal(syscall.SIGTERM); err != nil {
				t.Fatal(err)
			}
			within(t, 10*time.Second, "no new connection is taken", func() bool { return !listens(shop.web) })
			if _, err := kept.Post("http://"+shop.web+"/order", "", strings.NewReader("12")); err == nil {
				t.Error("an order after SIGTERM was taken, on a connection from before")
			}
			reads.goOn(t)
			within(t, 10*time.Second, "the third asks after SIGTERM", func() bool { h, w := inUse(t, ctx, other); return h == 1 && w == 2 })
			if state := stateOf(other, "shop"); state != distlock.Alive {
				t.Errorf("the shop is %q while orders are under way", state)
			}
			var last uint64
			for _, o := range []*slow{holds, waits, reads} {
				o.goOn(t)
				fence := o.sold(t)
				if fence <= last {
					t.Errorf("fence %d after %d", fence, last)
				}
				last = fence
			}
			if output, err := shop.exit(); err != nil {
				t.Errorf("SIGTERM: %v: %s", err, output)
			}
			lock, err := other.TryLock(ctx, "sku-42")
			if err != nil {
				t.Fatalf("the lock after the shop left: %v", err)
			}
			if fence := uint64(lock.Fence()); fence <= last {
				t.Errorf("fence %d after %d", fence, last)
			}
			within(t, 10*time.Second, "the shop is listed as left", func() bool { return stateOf(other, "shop") == distlock.Left })
		})
	}
}

// An order that outlasts -grace does not delay the exit. The process leaves, and its locks expire.
func TestLongSIGTERMWaitsNoLongerThanGrace(t *testing.T) {
	t.Parallel()
	shop, other := shopAndOther(t, "", "-grace", "300ms")
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	send(t, shop).goOn(t)
	within(t, 10*time.Second, "the order holds the lock", func() bool { h, _ := inUse(t, ctx, other); return h == 1 })
	if err := shop.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	output, err := shop.exit()
	var exit *exec.ExitError
	if !errors.As(err, &exit) || exit.ExitCode() != 1 || !strings.Contains(output, context.DeadlineExceeded.Error()) {
		t.Errorf("ended by %v, and said %s", err, output)
	}
	if _, err := other.Lock(ctx, "sku-42"); err != nil {
		t.Errorf("the lock after the shop left: %v", err)
	}
}

func TestLongAWaitingShopNamesTheMissingAndServesInTime(t *testing.T) { testWaitingShop(t) }

// shopAndOther starts a slow shop and returns it with an in-process member that observes it. A
// third member preserves the quorum when the shop remains a voter after its exit.
func shopAndOther(t *testing.T, dir string, args ...string) (*shop, *distlock.Cluster) {
	t.Helper()
	addrs := freeAddrs(t, 4)
	binds, web := addrs[:3], addrs[3]
	peers := binds[1] + "," + binds[2]
	shop := start(t, "slow", web, append([]string{"-insecure", "-name", "shop", "-bind", binds[0], "-peers", peers, "-data", dir}, args...)...)
	joined := make(chan error, 2)
	var others [2]*distlock.Cluster
	var dirs [2]string
	if dir != "" {
		dirs = [2]string{t.TempDir(), t.TempDir()}
	}
	for i := range others {
		go func() { // ends with Join
			var err error
			others[i], err = distlock.Join(distlock.Config{Name: fmt.Sprint("other ", i), Bind: binds[1+i], Peers: binds, DataDir: dirs[i], Insecure: true})
			joined <- err
		}()
	}
	if err := errors.Join(<-joined, <-joined); err != nil {
		t.Fatal(err)
	}
	for _, c := range others {
		t.Cleanup(func() { c.Close() })
	}
	shop.waitUntilServing(t)
	within(t, 10*time.Second, "gossip has told of the shop", func() bool { return stateOf(others[0], "shop") == distlock.Alive })
	return shop, others[0]
}

// inUse counts the holders and waiters of the shop's lock.
func inUse(t *testing.T, ctx context.Context, c *distlock.Cluster) (holders, waiters int) {
	t.Helper()
	locks, err := c.Locks(ctx, "sku-42")
	if err != nil {
		t.Fatal(err)
	}
	for _, l := range locks {
		holders += len(l.Holders)
		waiters += len(l.Waiters)
	}
	return holders, waiters
}

func stateOf(c *distlock.Cluster, name string) distlock.State {
	for _, m := range c.Status().Members {
		if m.Name == name {
			return m.State
		}
	}
	return ""
}
