package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/godistlock/distlock"
)

const (
	heartbeat     = 500 * time.Millisecond // interval between response lines
	clientTimeout = 4 * heartbeat          // a client gives up its lock after this long without one
)

// server holds locks for its clients.
//
// A client needs clientTimeout to detect an unresponsive server, plus time to stop its work, so a
// key stays locked for delay unless the client releases it explicitly. The server enforces the
// delay if the connection drops, and Cooldown enforces it if the server loses the lock.
type server struct {
	locks distlock.Locker
	delay time.Duration
	hosts []string // hostnames that clients may use for this server
	held  sync.Map // *distlock.Lock by grant
}

// grant is how a client identifies a lock.
type grant struct{ key, fence string }

// routes returns the protocol's handler. All other paths go to dashboard.
func (s *server) routes(dashboard http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /lock", s.lock)
	mux.HandleFunc("DELETE /lock", s.unlock)
	mux.Handle("/", dashboard)
	// Even on loopback, web pages can reach us.
	return checkHost(s.hosts, http.NewCrossOriginProtection().Handler(mux))
}

// lock acquires a key and holds it until the request is cancelled or the lock is released or lost.
func (s *server) lock(w http.ResponseWriter, r *http.Request) {
	key := r.URL.Query().Get("key")
	if key == "" {
		http.Error(w, "name a key, as in /lock?key=report", http.StatusBadRequest)
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	lock, err := s.await(r.Context(), w, key)
	if err == nil {
		err = s.hold(r.Context(), w, lock)
	}
	_ = send(w, "ended "+strconv.Quote(err.Error())) // the client may be gone
}

// await acquires key, sending heartbeats while it waits.
func (s *server) await(ctx context.Context, w http.ResponseWriter, key string) (*distlock.Lock, error) {
	ctx, stop := context.WithCancel(ctx)
	var beating sync.WaitGroup
	defer beating.Wait()
	defer stop()
	beating.Go(func() {
		defer stop()
		for send(w, "waiting") == nil && sleep(ctx, heartbeat) == nil {
		}
	})
	return s.locks.Lock(ctx, key, distlock.Cooldown(s.delay))
}

// hold sends heartbeats while lock is held and the request is open. It returns why the lock ended.
func (s *server) hold(request context.Context, w http.ResponseWriter, lock *distlock.Lock) error {
	name := grant{lock.Key(), strconv.FormatUint(uint64(lock.Fence()), 10)}
	s.held.Store(name, lock)
	go func() { // during Leave the lock outlasts the request, and its client may still release it
		<-lock.Done()
		s.held.Delete(name)
	}()

	open := lock.Context(request)
	// Err checks the clock, so we never send a heartbeat for a lock that expired during a pause.
	for lock.Err() == nil && send(w, "held "+name.fence) == nil && sleep(open, heartbeat) == nil {
	}

	held := lock.Context(context.WithoutCancel(request))
	if sleep(held, s.delay) != nil {
		return context.Cause(held) // an Unlock would skip the Cooldown
	}
	log.Printf("releasing %q because its client disconnected", name.key)
	return errors.Join(distlock.ErrUnlocked, lock.Unlock(context.WithoutCancel(request)))
}

// unlock releases a lock without the delay. The fencing token makes retries safe.
func (s *server) unlock(w http.ResponseWriter, r *http.Request) {
	lock, ok := s.held.LoadAndDelete(grant{r.URL.Query().Get("key"), r.URL.Query().Get("fence")})
	if !ok {
		http.Error(w, "this server holds no lock with this key and fence", http.StatusGone)
		return
	}
	if err := lock.(*distlock.Lock).Unlock(r.Context()); err != nil {
		http.Error(w, err.Error(), http.StatusGone)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

// send writes one line to the client and flushes it.
func send(w http.ResponseWriter, line string) error {
	response := http.NewResponseController(w)
	if err := response.SetWriteDeadline(time.Now().Add(clientTimeout)); err != nil {
		return err
	}
	if _, err := fmt.Fprintln(w, line); err != nil {
		return err
	}
	return response.Flush()
}

// sleep waits for d, or returns an error if ctx is done.
func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err()
}
