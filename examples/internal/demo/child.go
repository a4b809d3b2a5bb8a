package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock"
)

const (
	product      = "sku-42"
	workers      = 4   // orders that one shop serves at a time
	delivery     = 100 // units that come in when the shelf is empty
	unlockTime   = 15 * time.Second
	statusPeriod = 100 * time.Millisecond
)

// A shop waits this long between checking the stock and deducting from it. Without locks the delay
// is longer, as if the shop called a payment service, so many orders see the same stock.
const (
	thinkLocked   = 2 * time.Millisecond
	thinkUnlocked = 20 * time.Millisecond
)

// shop is the state of a child process. It takes orders and asks the parent for the stock.
type shop struct {
	line *line
	join joinFunc

	me    start // set by verbStart, before any goroutine that reads it
	locks locks // set by enter; selling with locks begins after verbJoined

	mu      sync.Mutex // guards calls and answers
	calls   uint64
	answers map[uint64]chan message

	orders   atomic.Uint64
	hesitate atomic.Bool   // makes the next order stop between check and write
	goOn     chan struct{} // resumes that order

	ctx   context.Context // ends when the parent is gone or sends verbQuit
	end   context.CancelFunc
	tasks sync.WaitGroup     // all goroutines of this shop; they end with ctx
	stop  context.CancelFunc // ends the selling; used only by the receiving goroutine
}

func newShop(in io.Reader, out io.Writer, join joinFunc) *shop {
	ctx, end := context.WithCancel(context.Background())
	return &shop{
		line: newLine(in, out), join: join, answers: make(map[uint64]chan message),
		goOn: make(chan struct{}, 1), ctx: ctx, end: end, stop: func() {},
	}
}

// serve handles the parent's messages. It returns true after verbQuit, and false if the parent is
// gone.
func (s *shop) serve() (quit bool) {
	for {
		m, err := s.line.Receive()
		if err != nil {
			return false
		}
		if m.Verb == verbQuit {
			return true
		}
		s.handle(m)
	}
}

// leave stops all goroutines of the shop and closes the cluster.
func (s *shop) leave() {
	s.end()
	s.tasks.Wait()
	if s.locks != nil {
		_ = s.locks.close() // the parent no longer listens
	}
}

func (s *shop) handle(m message) {
	switch m.Verb {
	case verbStart:
		s.me = *m.Start
		s.tasks.Go(s.enter)
	case verbSell:
		s.sell(m.Locked)
	case verbStop:
		s.stop()
	case verbStock, verbWritten, verbRecord:
		s.mu.Lock()
		answer := s.answers[m.Call]
		delete(s.answers, m.Call)
		s.mu.Unlock()
		if answer != nil {
			answer <- m
		}
	case verbProbe:
		s.tasks.Go(s.probe)
	case verbHesitate:
		s.hesitate.Store(true)
	case verbGoOn:
		s.goOn <- struct{}{}
	}
}

// enter joins the cluster and then reports the leader periodically.
func (s *shop) enter() {
	var w distlock.Witness
	if s.me.Witness {
		w = witness{s}
	}
	l, err := s.join(s.ctx, s.me, w)
	if err != nil {
		s.fail("join", err)
		return
	}
	s.locks = l
	s.say(message{Verb: verbJoined, Leader: l.leader(), HTTP: l.dashboard()})
	tick := time.NewTicker(statusPeriod)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			s.say(message{Verb: verbStatus, Leader: l.leader()})
		case <-s.ctx.Done():
			return
		}
	}
}

// sell lets the workers take orders until verbStop or until the product is sold out. It sends
// verbStopped when all workers have returned.
func (s *shop) sell(locked bool) {
	ctx, stop := context.WithCancel(s.ctx)
	s.stop = stop
	s.tasks.Go(func() {
		defer stop()
		var wg sync.WaitGroup
		for i := range workers {
			rnd := rand.New(rand.NewPCG(s.me.Seed, uint64(i)))
			wg.Go(func() { s.work(ctx, locked, rnd) })
		}
		wg.Wait()
		s.say(message{Verb: verbStopped})
	})
}

// work serves one customer after the other.
func (s *shop) work(ctx context.Context, locked bool, rnd *rand.Rand) {
	for ctx.Err() == nil {
		more, err := s.order(ctx, locked, rnd)
		if err != nil && ctx.Err() == nil {
			s.fail("order", err)
		}
		if err != nil || !more {
			return
		}
	}
}

// order serves one customer: it checks the stock, waits and deducts one unit. It returns false when
// the product is sold out.
func (s *shop) order(ctx context.Context, locked bool, rnd *rand.Rand) (more bool, err error) {
	id := s.orders.Add(1)
	if !locked {
		units, err := s.check()
		if err != nil || units <= 0 {
			return false, err
		}
		think(ctx, thinkUnlocked, rnd)
		return true, s.write(id, units-1, -1, 0)
	}

	lock, err := s.locks.lock(ctx, product)
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, s.unlock(lock)) }()
	fence := uint64(lock.Fence())
	units, err := s.check()
	if err != nil {
		return false, err
	}
	if units <= 0 {
		units = delivery
		if err := s.write(id, units, delivery, fence); err != nil {
			return false, err
		}
	}
	think(ctx, thinkLocked, rnd)
	if lock.Err() != nil { // the lock was lost meanwhile; the customer retries
		return true, nil
	}
	// The parent pauses the process here, so the process cannot notice that its lock is lost.
	if s.hesitate.CompareAndSwap(true, false) {
		s.say(message{Verb: verbHesitating, Order: id, Units: units, Fence: fence})
		select {
		case <-s.goOn:
		case <-s.ctx.Done():
			return false, s.ctx.Err()
		}
	}
	return true, s.write(id, units-1, -1, fence)
}

// unlock releases the lock. A lock that was already lost is not an error, because the fence
// protects against a late write.
func (s *shop) unlock(lock grant) error {
	ctx, cancel := context.WithTimeout(s.ctx, unlockTime)
	defer cancel()
	if err := lock.Unlock(ctx); err != nil && !errors.Is(err, distlock.ErrNotHeld) {
		return fmt.Errorf("unlock %s: %w", product, err)
	}
	return nil
}

// check asks the parent for the stock.
func (s *shop) check() (units int, err error) {
	m, err := s.ask(s.ctx, message{Verb: verbRead, Key: product})
	return m.Units, err
}

// write sets the stock. The parent rejects a stale write, and then nothing is sold.
func (s *shop) write(order uint64, units, change int, fence uint64) error {
	_, err := s.ask(s.ctx, message{Verb: verbWrite, Key: product, Order: order, Units: units, Change: change, Fence: fence})
	return err
}

// probe shows when the cluster grants locks again. Its key is free, so the request waits only for
// the cluster.
func (s *shop) probe() {
	lock, err := s.locks.lock(s.ctx, "probe-"+s.me.Name)
	if err != nil {
		if s.ctx.Err() == nil {
			s.fail("probe", err)
		}
		return
	}
	s.say(message{Verb: verbProbed, Fence: uint64(lock.Fence())})
	if err := s.unlock(lock); err != nil && s.ctx.Err() == nil {
		s.fail("probe", err)
	}
}

// ask sends a request to the parent and waits for the reply.
func (s *shop) ask(ctx context.Context, m message) (message, error) {
	answer := make(chan message, 1)
	s.mu.Lock()
	s.calls++
	m.Call = s.calls
	s.answers[m.Call] = answer
	s.mu.Unlock()
	if err := s.line.Send(m); err != nil {
		return message{}, err
	}
	select {
	case m := <-answer:
		return m, nil
	case <-ctx.Done():
		return message{}, ctx.Err()
	case <-s.ctx.Done():
		return message{}, s.ctx.Err()
	}
}

// say sends m to the parent. It ignores errors, because receive notices when the parent is gone.
func (s *shop) say(m message) { _ = s.line.Send(m) }

func (s *shop) fail(what string, err error) {
	s.say(message{Verb: verbFailed, Error: fmt.Sprintf("%s: %v", what, err)})
}

// think sleeps for a random time around d, or until ctx ends.
func think(ctx context.Context, d time.Duration, rnd *rand.Rand) {
	t := time.NewTimer(d/2 + time.Duration(rnd.Int64N(int64(d))))
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}

// shutdownTimeout is how long a shop may take to close its cluster.
const shutdownTimeout = 2 * time.Second

// runShop is the main function of a child process. If the parent dies without sending verbQuit,
// every shop removes the demo's folder, so nothing remains after the last shop exits.
func runShop(in io.Reader, out io.Writer) int {
	ignoreSignals()
	s := newShop(in, out, join)
	quit := s.serve()
	finish := func() {
		if !quit && s.me.Folder != "" {
			_ = os.RemoveAll(s.me.Folder) // the parent is gone, so errors cannot be reported
		}
	}
	defer time.AfterFunc(shutdownTimeout, func() { finish(); os.Exit(1) }).Stop()
	s.leave()
	finish()
	return 0
}
