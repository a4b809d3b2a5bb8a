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
	heartbeat     = 500 * time.Millisecond // between two lines of a response
	clientTimeout = 4 * heartbeat          // a client gives its lock up after this time without a line
)

// server holds locks for its clients.
//
// A client learns only after clientTimeout that its server is silent, and then needs time to stop
// its work. So a key stays locked for delay unless the client itself says that it is done. The
// server waits that long after a broken request, and Cooldown does so if the server loses the lock.
type server struct {
	locks distlock.Locker
	delay time.Duration
	hosts []string // the names by which clients may call this server
	held  sync.Map // *distlock.Lock by grant
}

// grant names a lock as the client does.
type grant struct{ key, fence string }

// routes returns the routes of the protocol. dashboard serves all other paths.
func (s *server) routes(dashboard http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /lock", s.lock)
	mux.HandleFunc("DELETE /lock", s.unlock)
	mux.Handle("/", dashboard)
	// A web page can also reach loopback.
	return checkHost(s.hosts, http.NewCrossOriginProtection().Handler(mux))
}

// lock waits for a key, and holds it until the request or the lock ends.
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

// await takes key, and sends heartbeats meanwhile.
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

// hold sends heartbeats while lock is held and the request is open. It returns why lock has ended.
func (s *server) hold(request context.Context, w http.ResponseWriter, lock *distlock.Lock) error {
	name := grant{lock.Key(), strconv.FormatUint(uint64(lock.Fence()), 10)}
	s.held.Store(name, lock)
	go func() { // during Leave the lock outlasts the request, and its client may still release it
		<-lock.Done()
		s.held.Delete(name)
	}()

	open := lock.Context(request)
	// Err reads the clock, so the server sends no heartbeat for a lock that it lost in a pause.
	for lock.Err() == nil && send(w, "held "+name.fence) == nil && sleep(open, heartbeat) == nil {
	}

	held := lock.Context(context.WithoutCancel(request))
	if sleep(held, s.delay) != nil {
		return context.Cause(held) // an Unlock would skip the Cooldown
	}
	log.Printf("releasing %q, because its client has gone", name.key)
	return errors.Join(distlock.ErrUnlocked, lock.Unlock(context.WithoutCancel(request)))
}

// unlock releases a lock without the delay. The fence makes a repeated request harmless.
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

// send writes one line to the client at once.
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

// sleep waits for d. It fails if ctx has ended.
func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err()
}
