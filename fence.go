package distlock

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/memoryguard"
)

// Fence is a fencing token. Tokens increase monotonically with every grant in a cluster. They are
// below 2^53, so they fit in a signed 64-bit column or a JSON number. Zero is never a valid token.
//
// Tokens keep increasing even if a cluster loses all its state, because a new cluster starts from
// the current Unix time in microseconds. This requires that clocks at bootstrap not be behind
// earlier tokens, so a cluster must average fewer than a million grants per second. With a Witness,
// the record guarantees the order instead.
//
// A process trusts its clock at startup. If that clock is ahead and the process becomes leader,
// tokens jump ahead by the same amount, and correcting the clock does not bring them back.
type Fence uint64

// grantKey is the context key of the grant that a context of Lock.Context or Do carries.
type grantKey struct{}

type contextGrant struct {
	fence Fence
	lock  *Lock
	ctx   context.Context // ends with lock
}

// withLock returns a context that carries l and its fence. The context does not end with l.
func withLock(parent context.Context, l *Lock) context.Context {
	return withGrant(parent, l.Fence(), l)
}

func withGrant(parent context.Context, fence Fence, lock *Lock) context.Context {
	return context.WithValue(parent, grantKey{}, contextGrant{fence, lock, parent})
}

// LockFrom returns the innermost lock attached to ctx by Do or Lock.Context, or nil if there is
// none. Use it to call SQLGuard.Tx inside Do.
func LockFrom(ctx context.Context) *Lock {
	c, _ := ctx.Value(grantKey{}).(contextGrant)
	return c.lock
}

// FenceFrom returns the fencing token of the innermost lock attached to ctx by Do or Lock.Context.
// It returns false if there is none.
//
// That token does not protect the keys of outer locks: a process could lose the outer lock, acquire
// the inner one, and pass the outer key's guard with the new token. Use the outer lock's context to
// write the data it protects, or acquire both keys with LockAll.
func FenceFrom(ctx context.Context) (Fence, bool) {
	c, _ := ctx.Value(grantKey{}).(contextGrant)
	return c.fence, c.fence != 0
}

// Guard protects a resource from holders that have lost their lock. It tracks the highest fencing
// token admitted for each key and rejects lower ones.
//
// A guard never contacts the cluster, so it admits a stale token until it sees a newer one. In a
// read-modify-write, call Admit before the read and again with the write. Otherwise a paused former
// holder could write in between, and its update would be lost.
//
// Admit and the write are not atomic, so a slow write can be admitted and then land after a newer
// holder's. To prevent this, do both under one mutex, or in one transaction as SQLGuard does.
// Requests made under the same grant share a token, so a guard does not order them.
//
// Authenticate clients before calling Admit: one high token can lock everyone else out.
//
// Guards are designed for exclusive locks:
//
//   - Shared holders must not call Admit. Each has its own token, and the highest would lock out
//     the rest. A paused reader can therefore still read after a newer writer is admitted. To
//     prevent this, compare without storing, as in SELECT … WHERE fence <= the reader's token. A
//     stale writer can also still write during a shared lock: only the next writer fences it off.
//   - A guard cannot protect a semaphore, because the order of its holders' tokens is meaningless.
//     Give each slot its own exclusively locked key instead. Alternatively, use Cooldown and call
//     Cluster.CheckFence before writing, which confirms that the lock was held a moment ago.
//   - LockAll issues one token for all its keys. Call Admit for each key you access.
//   - Extend and Downgrade keep the token. The holder must not write after Downgrade, even though a
//     guard would allow it.
//   - Adopt keeps the token, even for a Detached lock, so a guard admits both the old and the new
//     holder. If the old holder might be paused, call Release or ForceUnlock and reacquire the key.
//   - Tokens from different clusters or Groups are not comparable, so each cluster needs its own
//     guards. When moving a key to another cluster, wait for its old holders to finish, then switch
//     to a fresh guard, because the new tokens may be lower.
type Guard interface {
	// Admit returns an error matching ErrStaleFence if a higher token has been admitted for key. Equal
	// tokens are admitted, so a holder can write more than once.
	Admit(ctx context.Context, key string, fence Fence) error
}

// NewGuard returns an in-memory Guard that uses at most 64 MiB. It does not block, and never admits
// a token older than one it has already admitted for the same key. Its errors match ErrStaleFence,
// ErrInvalid (missing token or key), ErrLimit (key too long) or the context's error.
//
// The guard has room for about 360,000 20-byte keys. After evicting a key, it rejects older tokens
// for unknown keys with the same prefix, where a prefix ends at one of the first 16 "/" or ":"
// separators. A single client restricted to keys such as "user:alice:…" therefore cannot lock out
// users of other keys. A holder whose key was evicted may be rejected even though there is no newer
// holder, and must then reacquire its lock.
//
// All state is lost on restart, so a stale token is admitted until a newer one arrives. If several
// processes serve the same resource, each only knows the tokens it has seen. Use StoredGuard or
// SQLGuard if either limitation matters.
func NewGuard() Guard { return &memoryGuard{fences: memoryguard.New(guardMemory)} }

const guardMemory = 64 << 20 // bytes

type memoryGuard struct{ fences *memoryguard.Guard }

func (g *memoryGuard) Admit(ctx context.Context, key string, fence Fence) error {
	if err := checkAdmit(ctx, key, fence); err != nil {
		return err
	}
	if g.fences.Admit(key, uint64(fence)) {
		return nil
	}
	if admitted := g.fences.Admitted(key); admitted > uint64(fence) {
		return &base.OvertakenError{Key: key, Fence: uint64(fence), Admitted: admitted}
	}
	return fmt.Errorf("key %q: %w: fence %d is older than an admitted or evicted fence", key, ErrStaleFence, fence)
}

// maxFence is the greatest fence that is exact as a JSON number.
const maxFence = 1<<53 - 1

func checkAdmit(ctx context.Context, key string, fence Fence) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if fence == 0 || fence > maxFence {
		return fmt.Errorf("%w fence %d: it must be from 1 to %d", ErrInvalid, fence, uint64(maxFence))
	}
	return checkKey(key)
}

// FenceStore provides durable storage for a StoredGuard.
type FenceStore interface {
	// Raise stores fence for key unless a higher token is already stored, and returns the resulting
	// value. The update must be atomic, and durable by the time Raise returns.
	Raise(ctx context.Context, key string, fence Fence) (Fence, error)
}

// StoredGuard returns a Guard backed by s. It is safe only if Raise is atomic across all processes
// that share the store. Admit blocks on Raise and wraps its error.
func StoredGuard(s FenceStore) Guard { return storedGuard{s} }

type storedGuard struct{ store FenceStore }

func (g storedGuard) Admit(ctx context.Context, key string, fence Fence) error {
	if err := checkAdmit(ctx, key, fence); err != nil {
		return err
	}
	stored, err := g.store.Raise(ctx, key, fence)
	switch {
	case err != nil:
		return fmt.Errorf("key %q: its fence could not be stored: %w", key, err)
	case stored > fence:
		return &base.OvertakenError{Key: key, Fence: uint64(fence), Admitted: uint64(stored)}
	case stored < fence:
		return fmt.Errorf("key %q: its store is broken: it has fence %d after it was given %d", key, stored, fence)
	}
	return nil
}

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

// ParseFence parses a decimal number between 1 and 2^53-1 as formatted by strconv.FormatUint, with
// no sign, spaces or leading zeros. Any error matches ErrInvalid.
func ParseFence(text string) (Fence, error) {
	if len(text) == 0 || len(text) > len("9007199254740991") || text[0] == '0' {
		return 0, errFenceText
	}
	var fence Fence
	for i := range len(text) {
		d := text[i] - '0'
		if d > 9 {
			return 0, errFenceText
		}
		fence = 10*fence + Fence(d)
	}
	if fence > maxFence {
		return 0, errFenceText
	}
	return fence, nil
}

var errFenceText = fmt.Errorf("%w fence: it must be a bare decimal number from 1 to %d", ErrInvalid, uint64(maxFence))

// RequireFence returns a handler that calls next if g admits the fencing token in the request's
// FenceHeader. Otherwise it responds with 428 (missing token), 400 (malformed token or invalid
// key), 412 (stale token) or 503 with Retry-After (g failed).
//
// The key function returns the key a request accesses, such as r.PathValue("sku"), and must not
// trust any other client data. If key is nil, the decoded URL path is used, so "/a%2Fb" and "/a/b"
// are the same key. Tokens are only compared within a key, so you need a key function if several
// paths lead to one resource. For requests that access multiple keys, call FenceOf and Guard.Admit
// from your own handler instead.
//
// Wrap every handler that writes under an exclusive lock, and every handler that a holder reads
// from before writing (see Guard). Authenticate clients first: one high token can lock everyone
// else out.
//
// Because a client can be paused mid-request, RequireFence checks g before calling next, at most
// once a second while next reads the body, and again at the end of the body. If the token has gone
// stale, Read returns an error matching ErrStaleFence, and next must not write anything. Always
// read the entire body before writing; a JSON decoder stops short. The final check and the write
// are still not atomic; see Guard.
//
// For JSON, use io.ReadAll and json.Unmarshal. FormValue swallows errors, so check ParseForm first,
// as well as ParseMultipartForm for uploads. For forms over 10 MiB, put http.MaxBytesHandler inside
// RequireFence.
func RequireFence(g Guard, key func(*http.Request) string, next http.Handler) http.Handler {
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
		touched := r.URL.Path
		if key != nil {
			touched = key(r)
		}
		switch err := g.Admit(r.Context(), touched, fence); {
		case err == nil:
			if r.Body != nil && r.Body != http.NoBody {
				r = r.WithContext(r.Context()) // a copy
				admit := func() error { return g.Admit(r.Context(), touched, fence) }
				r.Body = &fencedBody{ReadCloser: r.Body, admit: admit, length: r.ContentLength, checked: time.Now()}
				defer removeUploads(r)
			}
			next.ServeHTTP(w, r)
		case errors.Is(err, ErrStaleFence):
			http.Error(w, err.Error(), http.StatusPreconditionFailed)
		case errors.Is(err, ErrInvalid), errors.Is(err, ErrLimit):
			http.Error(w, err.Error(), http.StatusBadRequest)
		default:
			w.Header().Set("Retry-After", "1")
			// The cause may contain internal details, so the client does not get it.
			http.Error(w, "the fence could not be checked", http.StatusServiceUnavailable)
		}
	})
}

// removeUploads removes the temporary files of a form. The server does that only for its own
// request.
func removeUploads(r *http.Request) {
	if r.MultipartForm != nil {
		_ = r.MultipartForm.RemoveAll()
	}
}

// recheckInterval is the least time between two checks inside a body, because a check may cost a
// round trip. RequireFence promises this value.
const recheckInterval = time.Second

// fencedBody is a request body that checks the fence at its end, and after recheckInterval. Any
// Read may be the last one before the handler writes, so the check comes before it gets the data.
type fencedBody struct {
	io.ReadCloser
	admit   func() error
	length  int64     // the announced number of bytes, or -1
	read    int64     // the number of bytes so far
	checked time.Time // when the last check ended
	ended   bool      // the end was checked, and no byte has come since
	err     error     // the error of the first check that failed
}

func (b *fencedBody) Read(p []byte) (int, error) {
	if b.err != nil {
		return 0, b.err
	}
	n, err := b.ReadCloser.Read(p)
	b.read += int64(n)
	b.ended = b.ended && n == 0
	// A handler that has all announced bytes need not wait for io.EOF.
	atEnd := errors.Is(err, io.EOF) || n > 0 && b.read == b.length
	if atEnd && !b.ended || time.Since(b.checked) >= recheckInterval {
		b.err = b.admit()
		if b.err != nil {
			return 0, b.err
		}
		b.checked = time.Now()
		b.ended = b.ended || atEnd
	}
	return n, err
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

// hasFence reports whether h contains FenceHeader. Like a server, it ignores the case.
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
