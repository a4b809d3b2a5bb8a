package distlock

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/inflight"
)

// fencedRequest is a request on its way through RequireFence. It interrupts its handler through the
// connection's deadlines, because wrapping the ResponseWriter would hide its optional interfaces.
type fencedRequest struct {
	inflight.Request
	w     http.ResponseWriter
	guard Guard
	key   string
	fence Fence
	ctx   context.Context // the handler's context
	body  fencedBody      // unused if the request has no body
}

// serve calls next, or returns the reason why it may not run.
func (f *fencedRequest) serve(tracker *inflight.Tracker, r *http.Request, next http.Handler) error {
	f.ctx = f.Init(r.Context(), f)
	defer f.Leave()
	r = r.WithContext(f.ctx) // a copy
	if r.Body != nil && r.Body != http.NoBody {
		f.body = fencedBody{ReadCloser: r.Body, request: f, length: r.ContentLength}
		f.body.isIncomplete.Store(true)
		r.Body = &f.body
	}
	if err := f.Enter(tracker, f.key, uint64(f.fence), f.admit); err != nil {
		return err
	}
	f.body.checked = time.Now()
	defer removeUploads(r)
	next.ServeHTTP(f.w, r)
	return nil
}

func (f *fencedRequest) admit() error { return f.guard.Admit(f.ctx, f.key, f.fence) }

// removeUploads deletes a multipart form's temporary files. The server only does that for the
// original request, not for our copy.
func removeUploads(r *http.Request) {
	if r.MultipartForm != nil {
		_ = r.MultipartForm.RemoveAll()
	}
}

// StopReceiving implements inflight.Connection.
func (f *fencedRequest) StopReceiving() {
	if f.body.isIncomplete.Load() {
		failReads(f.w)
	}
}

// Disconnect implements inflight.Connection. The deadlines also apply to a hijacked connection.
func (f *fencedRequest) Disconnect() {
	failReads(f.w)
	_ = failWrites(f.w) // if that is unsupported, the newer request can only wait
}

// abortIfCancelled keeps a cancelled handler's response from passing for a success. Handlers take a
// cancelled context to mean that the client has gone, and just return, which would send 200 or end
// a stream cleanly. One that got an error from the body knows that it has to respond.
func (f *fencedRequest) abortIfCancelled() {
	if f.Overtaken() == nil || f.body.hasFailed.Load() {
		return
	}
	if !errors.Is(failWrites(f.w), http.ErrNotSupported) {
		return
	}
	// A middleware hides the connection. As in httputil.ReverseProxy, only panic below a server, which
	// recovers and breaks the response.
	if f.ctx.Value(http.ServerContextKey) != nil {
		panic(http.ErrAbortHandler)
	}
	f.w.WriteHeader(http.StatusServiceUnavailable) // has no effect if the handler has responded
}

// failWrites makes the current and all later writes of w's response fail.
func failWrites(w http.ResponseWriter) error {
	return http.NewResponseController(w).SetWriteDeadline(time.Unix(1, 0))
}

// failReads makes the current and all later reads of w's request fail.
func failReads(w http.ResponseWriter) {
	// After a failed read, net/http cancels the context of every later request on an HTTP/1
	// connection.
	closeAfterReply(w)
	_ = http.NewResponseController(w).SetReadDeadline(time.Unix(1, 0)) // see Disconnect
}

// closeAfterReply keeps w's HTTP/1 connection from being reused. Exceeding a MaxBytesReader is the
// only way to request that from another goroutine, or after the header was sent.
func closeAfterReply(w http.ResponseWriter) {
	for {
		wrapper, ok := w.(interface{ Unwrap() http.ResponseWriter })
		if !ok {
			break
		}
		w = wrapper.Unwrap()
	}
	_, _ = http.MaxBytesReader(w, io.NopCloser(strings.NewReader("x")), 0).Read(make([]byte, 1))
}

// recheckInterval is the minimum time between token checks while a body is being read, because each
// check may cost a round trip. RequireFence documents this value.
const recheckInterval = time.Second

// fencedBody is a request body that rechecks the fencing token at the end of the body, and whenever
// recheckInterval has passed. Any Read may be the last one before the handler writes, so the check
// runs before the data is returned.
type fencedBody struct {
	io.ReadCloser
	request *fencedRequest
	length  int64     // the Content-Length, or -1 if unknown
	read    int64     // bytes read so far
	checked time.Time // when the last check finished
	ended   bool      // the end-of-body check ran, and nothing was read since
	err     error     // the error of the first check that failed

	// The request reads these from other goroutines.
	isIncomplete atomic.Bool // the client may have more to send
	hasFailed    atomic.Bool // Read has returned err
}

func (b *fencedBody) Read(p []byte) (int, error) {
	if b.err != nil {
		return 0, b.err
	}
	n, err := b.ReadCloser.Read(p)
	b.read += int64(n)
	b.ended = b.ended && n == 0
	// A handler that has read Content-Length bytes may never read on to io.EOF.
	atEnd := errors.Is(err, io.EOF) || n > 0 && b.read == b.length
	if atEnd {
		b.isIncomplete.Store(false)
	}
	if atEnd && !b.ended || time.Since(b.checked) >= recheckInterval {
		b.err = b.request.admit()
		b.checked = time.Now()
		b.ended = b.ended || atEnd
	}
	// A newer token is also the cause if the read timed out or the check was cancelled.
	if overtaken := b.request.Overtaken(); overtaken != nil {
		b.err = overtaken
	}
	if b.err != nil {
		b.hasFailed.Store(true)
		return 0, b.err
	}
	return n, err
}
