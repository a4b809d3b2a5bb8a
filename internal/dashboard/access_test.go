package dashboard

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/godistlock/distlock/internal/harness/webtest"
)

func TestKeysJobsAndEventsArePrivate(t *testing.T) {
	for _, c := range []struct {
		hasOperator bool
		status      int
		reason      string
	}{{false, 403, "Config.Operator"}, {true, 401, "please log in"}} {
		h := &Handler{} // any attempt to read data panics
		if c.hasOperator {
			withOperator, _ := recording()
			h.Operator = withOperator.Operator
		}
		for _, path := range []string{
			"/", "/overview", "/keys", "/keys?last_known=1", "/jobs", "/jobs?last_known=1",
			"/?endpoint=keys", "/locks?endpoint=overview", "/locks?endpoint=", "/metrics/?endpoint=jobs", "/keys?endpoint=livez",
		} {
			for _, accept := range []string{"text/html", "application/json"} {
				w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "http://127.0.0.1"+path, nil)
				r.RemoteAddr = "127.0.0.1:40000" // as from a proxy on the same machine
				r.Header.Set("Accept", accept)
				h.ServeHTTP(w, r)
				prompts := w.Header().Get("WWW-Authenticate") != ""
				explains := strings.Contains(w.Body.String(), c.reason) && strings.Contains(w.Body.String(), "DISTLOCK_OPEN_DASHBOARD")
				if w.Code != c.status || prompts != c.hasOperator || !explains {
					t.Errorf("GET %s as %s = %d %v %q, want %+v", path, accept, w.Code, w.Header(), w.Body, c)
				}
			}
		}
	}
}

func TestAPrivateDashboardAsksOperatorOnce(t *testing.T) {
	for request, want := range map[string]int{"GET /": 1, "GET /overview": 1, "GET /keys": 1, "GET /jobs": 1, "GET /metrics": 0, "GET /livez": 0} {
		h, _ := recording()
		calls := 0
		h.Open = false
		h.Operator = func(*http.Request) (string, error) { calls++; return "anna", nil }
		h.Metrics = func(io.Writer) error { return nil }
		h.Live = func() error { return nil }
		if w := webtest.Send(h, request); w.Code != 200 || calls != want {
			t.Errorf("%s = %d after %d calls of Operator, want 200 after %d", request, w.Code, calls, want)
		}
	}
}
