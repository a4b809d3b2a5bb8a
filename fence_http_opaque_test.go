package distlock

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

// These middlewares hide the connection's deadlines, so RequireFence can't break the response
// through them.
func TestRequireFenceBreaksAHalfWrittenResponseBehindAnyMiddleware(t *testing.T) {
	t.Parallel()
	for name, wrap := range map[string]func(http.Handler) http.Handler{
		"TimeoutHandler": func(h http.Handler) http.Handler { return http.TimeoutHandler(h, time.Minute, "") },
		"no Unwrap method": func(h http.Handler) http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { h.ServeHTTP(struct{ http.ResponseWriter }{w}, r) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			running := make(chan struct{})
			export := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.Header.Get(FenceHeader) == "1" {
					fmt.Fprintln(w, "the first of many rows")
					close(running)
					<-r.Context().Done()
				}
			})
			s := overtakenServer{httptest.NewServer(wrap(RequireFence(NewGuard(), nil, export))), t, running}
			defer s.Close()
			response := s.sendOld(nil)
			s.overtake()
			resp, err := response()
			if err != nil {
				return
			}
			defer resp.Body.Close()
			if body, err := io.ReadAll(resp.Body); err == nil && resp.StatusCode != http.StatusServiceUnavailable {
				t.Errorf("the older holder got %s with %q, want an error or 503", resp.Status, body)
			}
		})
	}
}
