//go:build long && linux

package baddays

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	mathrand "math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/sim/subprocess"
)

// The settings of a cautious Deployment. tests/kube plays those of examples/kubernetes.
const (
	preStop          = 5 * time.Second
	terminationGrace = 45 * time.Second
	minReady         = 10 * time.Second
)

// firstRestart is the time after which a kubelet starts a container again that has crashed once.
const firstRestart = time.Second

// pod is a name, an address and perhaps a volume. Its process may restart.
type pod struct {
	number int
	name   string
	ns     namespace

	// world.mu guards the fields below.
	process    *subprocess.Child // nil while none runs
	listed     bool              // the DNS has its address
	deleted    bool              // its process does not restart
	cutOff     time.Duration     // since when it reaches neither the DNS nor the witness; or 0
	answer     string
	status     report        // its last probe
	readySince time.Duration // when its process has passed the startup probe; or 0
}

func (p *pod) String() string { return fmt.Sprintf("%s@%d", p.name, 10+p.number) }

func (p *pod) isVoter() bool { return p.status.Role == string(distlock.Voter) }

// world is the orchestrator of one scenario. Only the scenario's goroutine starts pods and faults.
type world struct {
	t           *testing.T
	logs, state string // directories
	secret      string
	witness     string // the pods' DSN, or ""
	group       string // all scenarios share the table of the witness
	net         *network
	ctx         context.Context // ends with the day
	cancel      context.CancelFunc
	running     sync.WaitGroup

	// A scenario sets these before it starts pods.
	expect, busy int
	durable      bool

	blocked bool // some pods cannot reach each other
	wiped   bool // all volumes were lost

	mu   sync.Mutex    // guards the fields below
	dns  time.Duration // how long each DNS cache keeps an answer, once the fault has begun
	pods []*pod
	history
}

func newWorld(t *testing.T, logs string) *world {
	w := &world{t: t, logs: logs, state: t.TempDir(), secret: rand.Text() + rand.Text(), expect: 3, dns: 5 * time.Second}
	w.mayWait = takeoverWithin()
	w.group = "shop-" + strings.ToLower(rand.Text())
	var err error
	w.net, err = newNetwork()
	w.must(err)
	w.ctx, w.cancel = context.WithCancel(t.Context())
	w.running.Go(w.serveDNS)
	return w
}

// close ends all processes and goroutines, and removes the namespaces.
func (w *world) close() {
	w.cancel()
	w.signal(w.pods, syscall.SIGKILL)
	w.running.Wait()
	w.net.close()
}

// must ends a scenario that cannot be played.
func (w *world) must(err error) {
	if err != nil {
		w.t.Helper()
		w.t.Fatal(err)
	}
}

func (w *world) locked(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

// each calls f for each pod, under the mutex.
func (w *world) each(pods []*pod, f func(*pod)) {
	w.locked(func() {
		for _, p := range pods {
			f(p)
		}
	})
}

// count returns the number of pods for which f, under the mutex, returns true.
func (w *world) count(pods []*pod, f func(*pod) bool) (n int) {
	w.each(pods, func(p *pod) {
		if f(p) {
			n++
		}
	})
	return n
}

func (w *world) say(format string, args ...any) {
	w.locked(func() {
		w.reports = append(w.reports, report{Kind: noted, At: now(), Text: fmt.Sprintf(format, args...)})
	})
}

// sleep waits for d, and reports whether the day goes on.
func (w *world) sleep(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-w.ctx.Done():
		return false
	}
}

// until waits for at most limit until ok returns true, and reports whether it did.
func (w *world) until(limit time.Duration, ok func() bool) bool {
	for end := now() + limit; !ok(); {
		if now() > end || !w.sleep(100*time.Millisecond) {
			return false
		}
	}
	return true
}

// Discovery

// serveDNS plays a headless Service with publishNotReadyAddresses behind two caches.
func (w *world) serveDNS() {
	var caches [2]struct {
		answer  string
		expires time.Duration
	}
	for w.sleep(50 * time.Millisecond) {
		w.locked(func() {
			for i := range caches {
				if c := &caches[i]; w.began == 0 {
					// The fault finds each cache at a random age.
					c.answer, c.expires = w.addresses(), now()+mathrand.N(w.dns)
				} else if now() >= c.expires {
					c.answer, c.expires = w.addresses(), now()+w.dns
				}
			}
			for _, p := range w.pods {
				if answer := caches[p.number%2].answer; answer != p.answer && p.cutOff == 0 {
					p.answer = answer
					file := w.answerFile(p)
					if err := errors.Join(os.WriteFile(file+".new", []byte(answer), 0o600), os.Rename(file+".new", file)); err != nil {
						w.t.Error(err)
					}
				}
			}
		})
	}
}

// addresses returns the listed addresses. The caller holds the mutex.
func (w *world) addresses() string {
	var all []string
	for _, p := range w.pods {
		if p.listed {
			all = append(all, address(p.number))
		}
	}
	return strings.Join(all, "\n")
}

func (w *world) answerFile(p *pod) string { return filepath.Join(w.state, p.String()+".answer") }

func (w *world) cache(d time.Duration) { w.locked(func() { w.dns = d }) }

func (w *world) list(pods []*pod) {
	w.say("added to the DNS: %v", pods)
	w.each(pods, func(p *pod) { p.listed = true })
}

func (w *world) unlist(pods []*pod) {
	w.say("removed from the DNS: %v", pods)
	w.each(pods, func(p *pod) { p.listed = false })
}

// Pods

func (w *world) volume(p *pod) string { return filepath.Join(w.state, p.name) }

// create starts pods with these names at new addresses.
func (w *world) create(names []string) (made []*pod) {
	for _, name := range names {
		number, ns, err := w.net.plug()
		w.must(err)
		p := &pod{number: number, name: name, ns: ns}
		w.must(os.WriteFile(w.answerFile(p), nil, 0o600))
		made = append(made, p)
	}
	w.each(made, func(p *pod) { p.listed, w.pods = true, append(w.pods, p) })
	w.sleep(120 * time.Millisecond) // serveDNS writes their first answers
	w.say("new pods: %v", made)
	for _, p := range made {
		encoded, err := json.Marshal(w.configOf(p))
		w.must(err)
		w.running.Go(func() { w.supervise(p, string(encoded)) })
	}
	return made
}

func (w *world) configOf(p *pod) podConfig {
	cfg := podConfig{
		Name: p.name, Address: address(p.number), Secret: w.secret, Answer: w.answerFile(p),
		Group: w.group, Peers: true, Expect: w.expect, Busy: w.busy,
	}
	if w.durable {
		cfg.DataDir = w.volume(p)
	}
	if w.witness != "" {
		cfg.Witness, cfg.WitnessTimeout = w.witness, *witnessTimeout
	}
	if w.healsItself() {
		cfg.Peers, cfg.Expect = *peers, 0
	}
	return cfg
}

// add starts n more pods: numbered ones in a StatefulSet, else with random, unique names.
func (w *world) add(n int) []*pod {
	var names []string
	for i := range n {
		if w.durable {
			names = append(names, fmt.Sprint("shop-", len(w.alive())+i))
		} else {
			names = append(names, fmt.Sprintf("shop-%05x-%d", mathrand.N(1<<20), w.net.pods+i))
		}
	}
	return w.create(names)
}

// recreate starts pods with the names and volumes of old, at new addresses.
func (w *world) recreate(old []*pod) {
	var names []string
	for _, p := range old {
		names = append(names, p.name)
	}
	w.create(names)
}

// start starts the first n pods, and waits until they are ready and have their roles.
func (w *world) start(n int) []*pod {
	pods := w.add(n)
	if !w.until(45*time.Second+sessionTTL, func() bool {
		return w.count(pods, func(p *pod) bool { return p.status.Ready }) == n && w.count(pods, (*pod).isVoter) == min(n, 3)
	}) {
		w.t.Fatal("the first cluster did not form")
	}
	w.sleep(3 * time.Second)
	return pods
}

// supervise runs the process of p. Like a kubelet, it restarts it at once, then after 10 s, 20 s...
func (w *world) supervise(p *pod, cfg string) {
	for backoff := firstRestart; ; backoff = max(10*time.Second, 2*backoff) {
		err, deleted := w.runProcess(p, cfg), false
		w.locked(func() { p.process, p.status, p.readySince, deleted = nil, report{}, 0, p.deleted })
		if deleted || w.ctx.Err() != nil {
			return
		}
		w.say("%v has ended (%v) and restarts in %v", p, err, backoff)
		w.sleep(backoff)
	}
}

// runProcess runs one process of p to its end, and returns the error of its exit.
func (w *world) runProcess(p *pod, cfg string) error {
	var child *subprocess.Child
	w.locked(func() { // a signal for a deleted pod must not miss a process that is starting
		if p.deleted || w.ctx.Err() != nil {
			return
		}
		var err error
		if child, err = subprocess.Start(subprocess.Config{
			Env: []string{podEnv + "=" + cfg, "GOMAXPROCS=1"}, Log: filepath.Join(w.logs, p.String()+".log"), Start: p.ns.start,
		}); err != nil {
			w.t.Error(err)
		}
		p.process = child
	})
	if child == nil {
		return errors.New("not started")
	}
	began := now()
	for pipe := subprocess.NewPipe[struct{}, report](child.Out, child.In); ; {
		r, err := pipe.Receive()
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			w.t.Errorf("%v: %v", p, err)
			child.Kill()
			break
		}
		w.record(p, r)
	}
	err := child.Wait()
	w.locked(func() { w.runs = append(w.runs, period{p.String(), span{began, now()}}) })
	// A restart would hide a panic, after which Go exits with status 2.
	var exit interface{ ExitCode() int }
	if errors.As(err, &exit) && exit.ExitCode() == 2 {
		w.t.Errorf("%v has crashed:\n%s", p, child.LogTail(4000))
	}
	return err
}

func (w *world) record(p *pod, r report) {
	r.Pod = p.String()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.reports = append(w.reports, r)
	if r.Kind != probed {
		return
	}
	if p.status = r; r.Ready && p.readySince == 0 {
		p.readySince = r.At
	}
}

func (w *world) signal(pods []*pod, sig syscall.Signal) {
	w.each(pods, func(p *pod) {
		if p.process != nil {
			p.process.Signal(sig) // fails only if the process has just ended
		}
	})
}

// alive returns the pods that are not deleted, the oldest first.
func (w *world) alive() []*pod {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(w.pods), func(p *pod) bool { return p.deleted })
}

// pick returns the leader and random further pods: so many voters, and so many others.
func (w *world) pick(voters, others int) (picked []*pod) {
	pods := w.alive()
	mathrand.Shuffle(len(pods), func(i, j int) { pods[i], pods[j] = pods[j], pods[i] })
	for _, leader := range []bool{true, false} {
		w.each(pods, func(p *pod) {
			switch {
			case p.status.Leader != leader:
			case p.isVoter() && voters > 0:
				picked, voters = append(picked, p), voters-1
			case !p.isVoter() && others > 0:
				picked, others = append(picked, p), others-1
			}
		})
	}
	if voters+others > 0 {
		w.t.Fatalf("the fault needs %d more voters and %d more other pods", voters, others)
	}
	return picked
}

// remove deletes pods in the orderly way, and does not wait: preStop, SIGTERM, at last SIGKILL.
func (w *world) remove(pods []*pod) {
	w.say("delete: %v", pods)
	w.each(pods, func(p *pod) { p.deleted = true })
	for _, p := range pods {
		w.running.Go(func() {
			one := []*pod{p}
			if !w.awaitEndFor(preStop, one) {
				w.signal(one, syscall.SIGTERM)
			}
			if !w.awaitEndFor(terminationGrace-preStop, one) {
				w.signal(one, syscall.SIGKILL)
			}
			w.unlist(one)
			if err := w.net.unplug(p.number); err != nil {
				w.t.Error(err)
			}
		})
	}
}

func (w *world) awaitEndFor(limit time.Duration, pods []*pod) bool {
	return w.until(limit, func() bool { return w.count(pods, func(p *pod) bool { return p.process != nil }) == 0 })
}

func (w *world) awaitEnd(pods []*pod) {
	if !w.awaitEndFor(terminationGrace+5*time.Second, pods) {
		w.t.Fatalf("still running after SIGKILL: %v", pods)
	}
}

// rollOut replaces old like the controller of a Deployment with maxSurge 1 and maxUnavailable 0.
// It reports whether the update was done within limit.
func (w *world) rollOut(old []*pod, limit time.Duration) bool {
	w.say("rolling update")
	replicas, fresh := len(old), []*pod(nil)
	done := w.until(limit, func() bool {
		if len(fresh) < replicas && len(old)+len(fresh) <= replicas {
			fresh = append(fresh, w.add(1)...)
		}
		available := w.count(fresh, func(p *pod) bool { return p.readySince != 0 && now()-p.readySince >= minReady })
		if keep := replicas - available; keep < len(old) {
			w.remove(old[keep:])
			old = old[:keep]
		}
		return available == replicas
	})
	w.say("the rolling update ends with %d old and %d new pods", len(old), len(fresh))
	return done
}

// Faults

// fault marks the beginning of the bad day.
func (w *world) fault() { w.locked(func() { w.began, w.mended = now(), now() }) }

// mend marks the time from which all running pods can reach each other again.
func (w *world) mend(how string) {
	w.say("%s", how)
	w.locked(func() { w.mended = now() })
}

// powerOff ends pods without a last packet. They stay listed.
func (w *world) powerOff(pods []*pod) {
	w.say("power off: %v", pods)
	w.must(w.net.put("dead", pods))
	w.each(pods, func(p *pod) { p.deleted = true })
	w.signal(pods, syscall.SIGKILL)
}

// crash kills the processes of pods. They restart with the same names and addresses.
func (w *world) crash(pods []*pod) {
	w.say("SIGKILL, restart in place: %v", pods)
	w.signal(pods, syscall.SIGKILL)
}

// destroy kills pods and removes them at once.
func (w *world) destroy(pods []*pod) {
	w.say("SIGKILL and removal: %v", pods)
	w.each(pods, func(p *pod) { p.deleted, p.listed = true, false })
	w.signal(pods, syscall.SIGKILL)
	w.awaitEnd(pods)
	for _, p := range pods {
		w.must(w.net.unplug(p.number))
	}
}

// block drops all packets between pods and the rest, including later pods.
func (w *world) block(pods []*pod) {
	w.say("cut off from all other pods: %v", pods)
	w.must(w.net.put("zone", pods))
	w.blocked = true
}

// partition is block for a zone, which also loses the witness and the control plane: its DNS
// answers stay the same.
func (w *world) partition(pods []*pod) {
	w.block(pods)
	w.must(w.net.put("remote", pods))
	w.each(pods, func(p *pod) { p.cutOff = now() })
}

func (w *world) heal() {
	w.must(w.net.heal())
	w.blocked = false
	w.each(w.pods, func(p *pod) {
		if p.cutOff != 0 {
			w.cuts, p.cutOff = append(w.cuts, period{p.String(), span{p.cutOff, now()}}), 0
		}
	})
	w.mend("the network is whole again")
}

// freeze stops the processes of pods until thaw is called.
func (w *world) freeze(pods []*pod) (thaw func()) {
	w.say("SIGSTOP: %v", pods)
	return w.slow(pods, syscall.SIGSTOP, syscall.SIGCONT, time.Second)
}

// overload makes w.busy goroutines compete for the one processor of each pod until relieve is
// called. A pod needs a few turns of these goroutines to notice the end.
func (w *world) overload(pods []*pod) (relieve func()) {
	w.say("overload with %d goroutines: %v", w.busy, pods)
	return w.slow(pods, overloadSignal, overloadSignal, time.Second+time.Duration(w.busy)*40*time.Millisecond)
}

// slow sends the signal begin, and returns a function that sends the signal end. The pods count as
// paused until they have had the time notice after that.
func (w *world) slow(pods []*pod, begin, end syscall.Signal, notice time.Duration) func() {
	from := now()
	w.signal(pods, begin)
	return func() {
		w.signal(pods, end)
		w.each(pods, func(p *pod) { w.pauses = append(w.pauses, period{p.String(), span{from, now() + notice}}) })
		w.mend("the pods run freely again")
	}
}

// The end of the day

// healsItself reports whether the cluster must recover from every day without an operator.
func (w *world) healsItself() bool { return w.witness != "" && !w.durable }

// watch lets the day go on for d, and ends the part without an operator. A takeover may need longer
// than d.
func (w *world) watch(d time.Duration) {
	unready := func() int { return w.count(w.alive(), func(p *pod) bool { return !p.status.Ready && !w.blocked }) }
	if w.sleep(d); w.healsItself() && unready() > 0 {
		w.until(takeoverWithin(), func() bool { return unready() == 0 })
		w.sleep(5 * time.Second) // a wrong fence or a second holder would show now
	}
	n := unready()
	w.locked(func() { w.end, w.unready = now(), n })
}

// operator tries a remedy if no locks are granted, and then waits for a grant for at most limit.
func (w *world) operator(remedy string, limit time.Duration, act func()) {
	since := now() - recently
	grants := func() (found bool) {
		w.locked(func() {
			found = slices.ContainsFunc(w.reports, func(r report) bool { return r.Kind == granted && r.At > since })
		})
		return found
	}
	if grants() {
		return
	}
	w.say("operator: %s", remedy)
	act()
	if w.until(limit, grants) {
		w.say("locks are granted again")
		w.sleep(2 * time.Second) // a wrong fence or a second holder would show now
	}
}

// reform calls Reform in the oldest pod.
func (w *world) reform() {
	limit := 30 * time.Second
	if w.witness != "" {
		limit += *witnessTimeout
	}
	w.operator("Reform", limit, func() { w.signal(w.alive()[:1], reformSignal) })
}
