package distlock

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func fencedRequestFor(method, target string, fence int, body io.Reader) *http.Request {
	r := httptest.NewRequest(method, target, body)
	r.Header.Set(FenceHeader, strconv.Itoa(fence))
	r.RequestURI = "" // so that a client can send it too
	return r
}

func record(h http.Handler, target string, fence int) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, fencedRequestFor(http.MethodPut, target, fence, nil))
	return w
}

// A handler ignores its context and writes late, as after its client has timed out and unlocked.
func TestRequireFenceWaitsForOlderHandlers(t *testing.T) {
	for name, c := range map[string]struct {
		guard     func() Guard
		twoRoutes bool
	}{
		"NewGuard":       {NewGuard, true},
		"StoredGuard":    {func() Guard { return StoredGuard(echoStore{}) }, true},
		"a user's Guard": {func() Guard { return struct{ Guard }{NewGuard()} }, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				writes := make(chan string, 2)
				write := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
					if r.URL.RawQuery == "old" {
						time.Sleep(3 * time.Second)
						if cause := context.Cause(r.Context()); !errors.Is(cause, ErrStaleFence) {
							t.Errorf("context.Cause() = %v, want ErrStaleFence", cause)
						}
					}
					writes <- r.URL.RawQuery
				})
				g := c.guard()
				first := RequireFence(g, nil, write)
				second := first
				if c.twoRoutes {
					second = RequireFence(g, nil, write)
				}
				go record(first, "/k?old", 1)
				time.Sleep(time.Second)
				if w := record(second, "/k?new", 2); w.Code != http.StatusOK {
					t.Errorf("got %d %s, want 200", w.Code, w.Body)
				}
				if got, want := []string{<-writes, <-writes}, []string{"old", "new"}; !slices.Equal(got, want) {
					t.Errorf("got the writes %v, want %v", got, want)
				}
			})
		})
	}
}

// echoStore admits every token.
type echoStore struct{}

func (echoStore) Raise(_ context.Context, _ string, fence Fence) (Fence, error) { return fence, nil }

func TestRequireFenceGivesUpOnAnOlderHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := RequireFence(NewGuard(), nil, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if r.URL.RawQuery == "hangs" {
				time.Sleep(15 * time.Second)
			}
		}))
		go record(h, "/k?hangs", 1)
		synctest.Wait()
		began := time.Now()
		w := record(h, "/k", 2)
		if took := time.Since(began); took != 10*time.Second {
			t.Errorf("the request took %v, want 10s", took)
		}
		if w.Code != http.StatusServiceUnavailable || w.Header().Get("Retry-After") == "" || !strings.Contains(w.Body.String(), "still running") {
			t.Errorf("got %d %v %s, want 503 with Retry-After and the reason", w.Code, w.Header(), w.Body)
		}
		if w := record(h, "/k", 2); w.Code != http.StatusOK || time.Since(began) != 15*time.Second {
			t.Errorf("the retry got %d after %v, want 200 after 15s", w.Code, time.Since(began))
		}
	})
}

func TestRequireFenceSurvivesAHandlersPanic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := RequireFence(NewGuard(), nil, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if r.URL.RawQuery == "panics" {
				panic(http.ErrAbortHandler)
			}
		}))
		func() {
			defer func() { _ = recover() }()
			record(h, "/k?panics", 1)
		}()
		if w := record(h, "/k", 2); w.Code != http.StatusOK {
			t.Errorf("got %d %s, want 200", w.Code, w.Body)
		}
	})
}

// overtakenServer serves the path /k on loopback. The handler old gets the token 1, and must call
// started. Any other token gets 200.
type overtakenServer struct {
	*httptest.Server
	t       *testing.T
	running chan struct{}
}

func serveOvertaken(t *testing.T, protocol string, old func(w http.ResponseWriter, r *http.Request, started func())) overtakenServer {
	running := make(chan struct{})
	h := RequireFence(NewGuard(), nil, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get(FenceHeader) == "1" {
			old(w, r, sync.OnceFunc(func() { close(running) }))
		}
	}))
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if protocol == "opaque middleware" {
			h.ServeHTTP(struct{ http.ResponseWriter }{w}, r)
			return
		}
		h.ServeHTTP(unwrapper{w}, r)
	}))
	if s.EnableHTTP2 = protocol == "HTTP/2"; s.EnableHTTP2 {
		// A small window makes the server wait for flow control rather than for the socket.
		s.StartTLS()
		s.Client().Transport.(*http.Transport).HTTP2 = &http.HTTP2Config{MaxReceiveBufferPerStream: 1 << 16}
	} else {
		s.Start()
	}
	t.Cleanup(s.Close)
	t.Cleanup(s.CloseClientConnections)
	return overtakenServer{s, t, running}
}

// unwrapper is the ResponseWriter of a middleware that supports http.ResponseController.
type unwrapper struct{ http.ResponseWriter }

func (u unwrapper) Unwrap() http.ResponseWriter { return u.ResponseWriter }

// sendOld sends a request with the token 1. It returns a function that waits for the response.
func (s overtakenServer) sendOld(body io.Reader) func() (*http.Response, error) {
	send := sync.OnceValues(func() (*http.Response, error) {
		return s.Client().Do(fencedRequestFor(http.MethodPost, s.URL+"/k", 1, body))
	})
	go send()
	return send
}

// overtake checks that a request with the token 2 succeeds once the old handler has started.
func (s overtakenServer) overtake() {
	s.t.Helper()
	<-s.running
	resp, err := s.Client().Do(fencedRequestFor(http.MethodPost, s.URL+"/k", 2, nil))
	if err != nil {
		s.t.Fatal(err)
	}
	resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		s.t.Fatalf("the newer holder got %s, want 200", resp.Status)
	}
}

func forProtocols(t *testing.T, test func(t *testing.T, protocol string), protocols ...string) {
	t.Parallel()
	for _, protocol := range protocols {
		t.Run(protocol, func(t *testing.T) {
			t.Parallel()
			test(t, protocol)
		})
	}
}

func TestRequireFenceInterruptsASlowUpload(t *testing.T) {
	forProtocols(t, func(t *testing.T, protocol string) {
		result := make(chan error, 1)
		s := serveOvertaken(t, protocol, func(_ http.ResponseWriter, r *http.Request, started func()) {
			started()
			_, err := io.ReadAll(r.Body)
			result <- err
		})
		body, paused := io.Pipe()
		defer paused.Close()
		s.sendOld(io.MultiReader(strings.NewReader("half"), body))
		s.overtake()
		if err := <-result; !errors.Is(err, ErrStaleFence) {
			t.Errorf("ReadAll() = %v, want ErrStaleFence", err)
		}
	}, "HTTP/1", "HTTP/2")
}

func TestRequireFenceInterruptsAnUnreadResponse(t *testing.T) {
	forProtocols(t, func(t *testing.T, protocol string) {
		s := serveOvertaken(t, protocol, func(w http.ResponseWriter, _ *http.Request, started func()) {
			started()
			for chunk := make([]byte, 1<<16); ; {
				if _, err := w.Write(chunk); err != nil {
					return
				}
			}
		})
		s.sendOld(nil)
		s.overtake()
	}, "HTTP/1", "HTTP/2")
}

// Hijack clears the connection's deadlines, so it matters whether it comes before the interruption.
func TestRequireFenceInterruptsAHijackedConnection(t *testing.T) {
	t.Parallel()
	for _, hijacksLate := range []bool{false, true} {
		t.Run(fmt.Sprint("late=", hijacksLate), func(t *testing.T) {
			t.Parallel()
			s := serveOvertaken(t, "HTTP/1", func(w http.ResponseWriter, r *http.Request, started func()) {
				if hijacksLate {
					started()
					<-r.Context().Done()
					time.Sleep(1200 * time.Millisecond)
				}
				conn, _, err := http.NewResponseController(w).Hijack()
				started()
				if err != nil {
					t.Error(err)
					return
				}
				defer conn.Close()
				_, _ = io.Copy(io.Discard, conn)
			})
			dialRawHTTP(t, s.Server).send("GET /k HTTP/1.1\r\nHost: a\r\nDistlock-Fence: 1\r\n\r\n")
			s.overtake()
		})
	}
}

// Handlers take a cancelled context to mean that the client has gone, and just return.
func TestRequireFenceReportsNoSuccessForACancelledHandler(t *testing.T) {
	forProtocols(t, func(t *testing.T, protocol string) {
		s := serveOvertaken(t, protocol, func(_ http.ResponseWriter, r *http.Request, started func()) {
			started()
			<-r.Context().Done()
		})
		response := s.sendOld(nil)
		s.overtake()
		if resp, err := response(); err == nil && resp.StatusCode != http.StatusServiceUnavailable {
			t.Errorf("the older holder got %s, want an error or 503", resp.Status)
		}
	}, "HTTP/1", "HTTP/2", "opaque middleware")
}

func TestRequireFenceBreaksACancelledStream(t *testing.T) {
	forProtocols(t, func(t *testing.T, protocol string) {
		s := serveOvertaken(t, protocol, func(w http.ResponseWriter, r *http.Request, started func()) {
			fmt.Fprintln(w, "the first of many events")
			_ = http.NewResponseController(w).Flush()
			started()
			<-r.Context().Done()
		})
		resp, err := s.sendOld(nil)()
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		s.overtake()
		if _, err := io.ReadAll(resp.Body); err == nil {
			t.Error("the stream ended cleanly, want an error that shows that it is incomplete")
		}
	}, "HTTP/1", "HTTP/2")
}

// After a failed read, net/http cancels the context of every later request on the connection. A
// proxy could send the newer holder's requests there.
func TestRequireFenceClosesAnInterruptedConnection(t *testing.T) {
	t.Parallel()
	release := make(chan struct{})
	s := serveOvertaken(t, "HTTP/1", func(w http.ResponseWriter, _ *http.Request, started func()) {
		w.WriteHeader(http.StatusNoContent)
		_ = http.NewResponseController(w).Flush()
		started()
		<-release
	})
	old := dialRawHTTP(t, s.Server)
	old.finish("GET /k HTTP/1.1\r\nHost: a\r\nDistlock-Fence: 1\r\n\r\n", http.StatusNoContent)
	time.AfterFunc(1500*time.Millisecond, func() { close(release) })
	s.overtake()
	_, _ = io.WriteString(old.conn, "GET /k HTTP/1.1\r\nHost: a\r\nDistlock-Fence: 2\r\n\r\n")
	// On an overloaded machine, the handler may return uninterrupted, and the connection stays usable.
	if resp, err := http.ReadResponse(old.replies, nil); err == nil {
		resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			t.Errorf("the next request on the connection got %s, want 200 or a closed connection", resp.Status)
		}
	}
}

func TestRequireFenceAllocations(t *testing.T) {
	h := RequireFence(NewGuard(), nil, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	w, r := httptest.NewRecorder(), fencedRequestFor(http.MethodPut, "/k", 7, strings.NewReader("x"))
	if n := testing.AllocsPerRun(100, func() { h.ServeHTTP(w, r) }); n > 5 {
		t.Errorf("got %.0f allocations for an uncontended key, want at most 5", n)
	}
}
