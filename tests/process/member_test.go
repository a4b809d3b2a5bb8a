//go:build long && unix

package process

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/testkit/overload"
	"github.com/godistlock/distlock/internal/testkit/subprocess"
	"github.com/godistlock/distlock/internal/testkit/testhook"
)

// memberEnv makes the test's binary a member.
const memberEnv = "DISTLOCK_TEST_MEMBER"

var sentinels = map[string]error{
	"ErrHeld": distlock.ErrHeld, "ErrUnlocked": distlock.ErrUnlocked, "ErrExpired": distlock.ErrExpired, "ErrSessionLost": distlock.ErrSessionLost,
	"ErrNotHeld": distlock.ErrNotHeld, "ErrNoQuorum": distlock.ErrNoQuorum, "ErrClosed": distlock.ErrClosed, "ErrNameTaken": distlock.ErrNameTaken,
	"DeadlineExceeded": context.DeadlineExceeded, "ErrForced": distlock.ErrForced, "ErrMoved": distlock.ErrMoved, "ErrInvalid": distlock.ErrInvalid,
	"ErrLimit": distlock.ErrLimit, "ErrLeaving": distlock.ErrLeaving, "ErrUnsupported": errors.ErrUnsupported, "Canceled": context.Canceled,
}

// process is the state of a member process.
type process struct {
	pipe    *subprocess.Pipe[answer, command]
	config  config
	cluster *distlock.Cluster // set by join, which the test awaits before other commands

	mu       sync.Mutex // guards held; also keeps load.Wait from racing with starting workers
	held     map[string]*distlock.Lock
	lifetime context.Context
	end      context.CancelFunc
	tasks    sync.WaitGroup // all goroutines of this process except the workers
	rest     context.CancelFunc
	load     *sync.WaitGroup // the workers; rest cancels them, and last lets them finish
	last     chan struct{}   // closed when workers must not start new requests
	leave    chan struct{}   // closed just before Leave
}

// runMember serves the test until it is gone.
func runMember(in io.Reader, out io.Writer) {
	signal.Ignore(syscall.SIGPIPE, syscall.SIGINT, syscall.SIGHUP)
	lifetime, end := context.WithCancel(context.Background())
	p := &process{
		pipe: subprocess.NewPipe[answer, command](in, out),
		held: make(map[string]*distlock.Lock), lifetime: lifetime, end: end, rest: func() {}, load: new(sync.WaitGroup),
		last: make(chan struct{}), leave: make(chan struct{}),
	}
	for {
		c, err := p.pipe.Receive()
		if err != nil {
			return // process exit does all cleanup
		}
		p.tasks.Go(func() { p.say(p.execute(c)) })
	}
}

func (p *process) say(a answer) { _ = p.pipe.Send(a) } // Receive notices when the test is gone

func (p *process) fault(format string, args ...any) {
	p.say(answer{Fault: p.config.Process + ": " + fmt.Sprintf(format, args...)})
}

func (p *process) execute(c command) answer {
	ctx := p.lifetime
	if c.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.Timeout)
		defer cancel()
	}
	a := answer{ID: c.ID}
	var err error
	switch c.Do {
	case "join":
		err = p.join(ctx, *c.Config)
	case "lock", "trylock":
		take := p.cluster.Lock
		if c.Do == "trylock" {
			take = p.cluster.TryLock
		}
		var l *distlock.Lock
		if l, err = take(ctx, c.Key, c.options()...); err == nil {
			a.Fence, a.Handle = uint64(l.Fence()), string(l.Handle())
			p.mu.Lock()
			p.held[c.Key] = l
			p.mu.Unlock()
		}
	case "unlock":
		err = p.lock(c.Key).Unlock(ctx)
	case "held":
		err = p.lock(c.Key).Err()
	case "status":
		st := p.cluster.Status()
		a.Status = &st
	case "locks":
		a.Locks, err = p.cluster.Locks(ctx, c.Key)
	case "stats":
		var st distlock.Stats
		st, err = p.cluster.Stats(ctx)
		a.Stats = &st
	case "exhaust":
		p.tasks.Go(p.takeAllFiles)
	case "overload":
		overload.Run(ctx, 200) // a scheduling delay of 2 s
	case "summary":
		page := httptest.NewRecorder()
		p.cluster.Handler().ServeHTTP(page, httptest.NewRequestWithContext(ctx, http.MethodGet, "/", nil))
		a.Text = page.Body.String()
	case "used":
		a.Used, err = processorTime()
	case "take", "keep":
		err = p.takeFor(ctx, c)
	case "adopt":
		a.Fence, err = p.adopt(ctx, c)
	case "release":
		err = p.release(ctx, c)
	case "load":
		p.begin(*c.Load)
	case "rest":
		p.rest()
		p.load.Wait()
	case "leave":
		close(p.leave)
		err = p.cluster.Leave(ctx)
		p.end()
	default:
		err = fmt.Errorf("unknown command %q", c.Do)
	}
	a.At = now()
	if err != nil {
		a.Error = err.Error()
		for name, sentinel := range sentinels {
			if errors.Is(err, sentinel) {
				a.Is = append(a.Is, name)
			}
		}
	}
	return a
}

func (p *process) lock(key string) *distlock.Lock {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.held[key]
}

func (p *process) join(ctx context.Context, cfg config) error {
	p.config = cfg
	if cfg.Names != "" {
		useDNSServer(cfg.Names)
	}
	if cfg.Files > 0 {
		if err := limitFiles(cfg.Files); err != nil {
			return err
		}
	}
	own, err := cfg.PKI.config()
	if err != nil {
		return err
	}
	level := slog.LevelDebug
	if cfg.Brief {
		level = slog.LevelInfo
	}
	settings := distlock.Config{
		Name: cfg.Name, Bind: cfg.Bind, Peers: cfg.Peers, Expect: cfg.Expect, DataDir: cfg.Dir, SessionTTL: cfg.TTL, JoinTimeout: waitTimeout,
		Group: "distlock", Insecure: true, NoVote: cfg.NoVote, Secret: cfg.Secret, TLS: own, OpenDashboard: true,
		Logger: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: level})),
	}
	if cfg.Witness != "" {
		settings.Witness = cfg.Witness
		settings.WitnessTimeout = 3 * waitTimeout // so a test fails if a takeover waits for it
	}
	env := testhook.Machine()
	env.Hooks.AcceptsLongLocks = cfg.Witness == "" && cfg.Dir == ""
	c, err := testhook.Join(ctx, settings, env)
	if err != nil {
		return err
	}
	p.cluster = c
	p.tasks.Go(p.watchSession)
	if cfg.Web != "" {
		return p.serve()
	}
	return nil
}

// watchSession holds a private lock to detect and report the loss of the session.
func (p *process) watchSession() {
	for p.lifetime.Err() == nil {
		since := now()
		l, err := p.cluster.Lock(p.lifetime, "session of "+p.config.Process)
		if err != nil {
			if p.lifetime.Err() == nil && !errors.Is(err, distlock.ErrClosed) && !errors.Is(err, distlock.ErrLeaving) {
				p.fault("lock of the session: %v", err)
			}
			return
		}
		select {
		case <-l.Done():
			if p.lifetime.Err() == nil && !errors.Is(l.Err(), distlock.ErrClosed) {
				p.say(answer{Loss: &loss{Process: p.config.Process, Since: since, At: now(), Cause: fmt.Sprint(l.Err())}})
			}
		case <-p.leave:
			if err := l.Unlock(p.lifetime); err != nil && !errors.Is(err, distlock.ErrNotHeld) {
				p.fault("lock of the session: %v", err)
			}
			return
		case <-p.lifetime.Done():
		}
	}
}

// begin lets the workers take locks until rest.
func (p *process) begin(l load) {
	ctx, rest := context.WithCancel(p.lifetime)
	p.rest = rest
	p.mu.Lock() // a signal can make shutDown wait for the workers at any time
	defer p.mu.Unlock()
	for i := range l.Workers {
		rnd := rand.New(rand.NewPCG(l.Seed, uint64(i)))
		p.load.Go(func() {
			for ctx.Err() == nil && !closed(p.last) {
				p.take(ctx, l.pick(rnd))
				nap(ctx.Done(), l.Rest)
			}
		})
	}
}

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// nap waits for d or until done.
func nap(done <-chan struct{}, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-done:
	}
}
