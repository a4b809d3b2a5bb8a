package distlock

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/godistlock/distlock/internal/inflight"
)

// FenceHeader is the HTTP request header that carries a fencing token, as a plain decimal number.
const FenceHeader = "Distlock-Fence"

// FenceOf returns the fencing token in r's FenceHeader, and whether the header is present. If the
// header is malformed or repeated, the error matches ErrInvalid.
func FenceOf(r *http.Request) (fence Fence, ok bool, err error) {
	values := r.Header[FenceHeader]
	switch {
	case len(values) == 0:
		return 0, false, nil
	case len(values) > 1:
		return 0, true, fmt.Errorf("%w %s: the header appears %d times", ErrInvalid, FenceHeader, len(values))
	}
	fence, err = ParseFence(values[0])
	if err != nil {
		err = fmt.Errorf("%s: %w", FenceHeader, err)
	}
	return fence, true, err
}

// RequireFence returns a handler that calls next if g admits the fencing token in the request's
// FenceHeader. Within this process, it first cancels the key's handlers with older tokens, and
// waits until they have returned. A write to a store outside this process can still land after its
// handler has returned, so that store needs its own check of the token from [FenceOf].
//
// It rejects a request with 428 (missing token), 400 (malformed token or invalid key), 412 (stale
// token) or 503 with Retry-After (g failed, or an older handler still runs after 10 seconds). Wrap
// every handler that a holder reads from or writes to, and follow the rules of [Guard].
//
// The key function returns the key a request accesses, such as r.PathValue("sku"), and must not
// trust any other client data. If key is nil, the decoded URL path is used, which is only safe if
// each resource has one path. For requests that access multiple keys, call [FenceOf] and
// Guard.Admit yourself, which neither cancels nor waits.
//
// Requests with the same token run concurrently. Routes wait for each other's handlers if they
// share a guard from NewGuard or StoredGuard. With your own Guard, wrap all routes in one
// RequireFence. Finish every write before next returns, and put http.TimeoutHandler outside
// RequireFence, because it returns while its handler still runs.
//
// A cancelled handler's context has a cause that matches ErrStaleFence. The handler may have
// stopped halfway, so its response is aborted, unless reading the body gave it that error. If it
// waits for a paused client, it is interrupted, except in [rare cases].
//
// A newer token may reach g elsewhere, so RequireFence checks again at most once a second while
// next reads the body, and at its end. If the token has gone stale, Read returns an error matching
// ErrStaleFence. Always read the entire body, and check for errors, before you write:
//   - For JSON, use io.ReadAll and json.Unmarshal, because a decoder stops short.
//   - For forms, check ParseForm, and ParseMultipartForm for uploads, because FormValue swallows
//     errors. Over 10 MiB, put http.MaxBytesHandler inside RequireFence.
//
// [rare cases]: https://github.com/godistlock/distlock/blob/main/docs/fencing.md#rare-cases
func RequireFence(g Guard, key func(*http.Request) string, next http.Handler) http.Handler {
	tracker := inflight.TrackerOf(g)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fence, ok, err := FenceOf(r)
		switch {
		case !ok:
			http.Error(w, "a fence is required in "+FenceHeader, http.StatusPreconditionRequired)
			return
		case err != nil:
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		request := &fencedRequest{w: w, guard: g, key: r.URL.Path, fence: fence}
		if key != nil {
			request.key = key(r)
		}
		if err := request.serve(tracker, r, next); err != nil {
			refuseRequest(w, err)
			return
		}
		request.abortIfCancelled()
	})
}

// refuseRequest responds to a request whose handler was not called because of err.
func refuseRequest(w http.ResponseWriter, err error) {
	switch {
	case errors.Is(err, ErrStaleFence):
		http.Error(w, err.Error(), http.StatusPreconditionFailed)
	case errors.Is(err, ErrInvalid), errors.Is(err, ErrLimit):
		http.Error(w, err.Error(), http.StatusBadRequest)
	case errors.Is(err, inflight.ErrStillRunning):
		w.Header().Set("Retry-After", "1")
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	default:
		w.Header().Set("Retry-After", "1")
		// The cause may contain internal details, so don't send it to the client.
		http.Error(w, "the fence could not be checked", http.StatusServiceUnavailable)
	}
}

// FenceTransport is an http.RoundTripper that sets FenceHeader from the request's context (see
// FenceFrom). It sends a copy of the request through Base, or http.DefaultTransport if Base is nil.
// Requests that already have the header, or whose context has no token, are left alone. To suppress
// the token, set the header to nil.
//
// Retries carry the same token, so a guard admits them. The token also follows redirects, even to
// other hosts, because the resource may have moved. Tokens are not secret: they only reveal roughly
// when the lock was acquired. Use http.Client.CheckRedirect to disallow redirects.
type FenceTransport struct{ Base http.RoundTripper }

var _ http.RoundTripper = FenceTransport{}

// RoundTrip implements http.RoundTripper.
func (t FenceTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	base := t.Base
	if base == nil {
		base = http.DefaultTransport
	}
	fence, ok := FenceFrom(r.Context())
	if !ok || hasFence(r.Header) {
		return base.RoundTrip(r)
	}
	r = r.Clone(r.Context())
	if r.Header == nil {
		r.Header = http.Header{}
	}
	r.Header[FenceHeader] = []string{strconv.FormatUint(uint64(fence), 10)}
	return base.RoundTrip(r)
}

// hasFence reports whether h contains FenceHeader, ignoring case as a server would.
func hasFence(h http.Header) bool {
	for name := range h {
		if strings.EqualFold(name, FenceHeader) {
			return true
		}
	}
	return false
}

// CloseIdleConnections calls Base's CloseIdleConnections method, if it has one.
func (t FenceTransport) CloseIdleConnections() {
	type closer interface{ CloseIdleConnections() }
	base := t.Base
	if base == nil {
		base = http.DefaultTransport
	}
	if c, ok := base.(closer); ok {
		c.CloseIdleConnections()
	}
}
