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

// Fence is a fencing token: each grant has a greater fence than all earlier grants of its cluster.
// A fence is below 2^53, so it fits a signed 64-bit column and a JSON number. 0 is never a fence.
//
// Fences also increase after a cluster has lost all its state, because a new cluster starts at the
// current time in microseconds since 1970. For that, the clocks at bootstrap must not be behind the
// earlier fences, so a cluster must average fewer than a million grants per second. With a Witness,
// its record ensures the order instead.
//
// A process trusts its clock at its start. If it starts with a fast clock and then leads, it puts
// the fences ahead by as much, and correcting the clock does not lower them.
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

// LockFrom returns the innermost lock whose Do or Lock.Context made ctx, or nil. Use it to call
// SQLGuard.Tx inside Do.
func LockFrom(ctx context.Context) *Lock {
	c, _ := ctx.Value(grantKey{}).(contextGrant)
	return c.lock
}

// FenceFrom returns the fence of the innermost lock whose Do or Lock.Context made ctx. It returns
// false if there is no such lock.
//
// That fence does not protect the keys of outer locks. A process can lose an outer lock and then
// take an inner one, and a guard of the outer key would admit the new fence. So write the data of
// an outer lock with the context of that lock, or take both keys with LockAll.
func FenceFrom(ctx context.Context) (Fence, bool) {
	c, _ := ctx.Value(grantKey{}).(contextGrant)
	return c.fence, c.fence != 0
}

// Guard protects a resource from holders that have lost their lock. It remembers the greatest
// admitted fence of each key and rejects smaller ones.
//
// A guard does not talk to the cluster, so it admits an old fence until it has seen a newer one.
// For a read-modify-write, call Admit before the read and again with the write. Otherwise a paused
// earlier holder could write between the two, and its update would be lost.
//
// Admit and the write are two steps, so a slow admitted write can arrive after the write of a newer
// holder. To prevent that, do both under one mutex, or in one transaction as SQLGuard does. A guard
// does not order the requests of one grant, because they have the same fence.
//
// Authenticate clients before you call Admit: a client can lock out all others with a large fence.
//
// Guards are for exclusive grants:
//
//   - Shared holders must not call Admit. Each has its own fence, and the greatest would lock out
//     the others. So a paused reader may still read after a newer writer was admitted. To prevent
//     that, compare without storing, as in SELECT … WHERE fence <= the reader's fence. An earlier
//     writer may also still write during a shared lock: only the next writer locks it out.
//   - A guard cannot protect a semaphore, because the order of its holders' fences has no meaning.
//     Give each slot its own key and lock that exclusively. Or use Cooldown, and call
//     Cluster.CheckFence before the write: it shows that the grant was held a moment ago.
//   - A lock from LockAll has one fence for all its keys. Call Admit for each key that you access.
//   - Extend and Downgrade keep the fence. After Downgrade the holder must not write, although a
//     guard would admit it.
//   - Adopt keeps the fence, also of a Detached lock, so a guard admits both the old and the new
//     holder. If the old holder may be paused, call Release or ForceUnlock and lock the key again.
//   - Fences of different clusters or Groups are not comparable, so each cluster needs its own
//     guards. If a key moves to another cluster, wait until its old holders have finished. Then
//     use a new guard, because the new fences may be smaller.
type Guard interface {
	// Admit returns an error that matches ErrStaleFence if it has admitted a greater fence of key.
	// Equal fences are admitted, so one grant may write many times.
	Admit(ctx context.Context, key string, fence Fence) error
}

// NewGuard returns a Guard that keeps fences in memory, in at most 64 MiB. It never admits a fence
// that is older than one that it has admitted for that key. It does not block. Its errors match
// ErrStaleFence, ErrInvalid (no fence or no key), ErrLimit (a key that is too long) or the
// context's error.
//
// The guard remembers about 360,000 keys of 20 bytes. When it forgets a key, it rejects older
// fences of unknown keys that have the same prefix, up to one of the first 16 "/" or ":". One
// client that may use only keys such as "user:alice:…" cannot shut out the clients of other keys.
// A holder whose key was forgotten may be rejected although no newer holder exists; it must then
// take its lock again.
//
// A restart forgets everything: an old fence of a key is then admitted until a newer one has come.
// If several processes serve the same resource, each knows only the fences that it has seen itself.
// Where either matters, use StoredGuard or SQLGuard.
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

// FenceStore is the durable storage of a StoredGuard.
type FenceStore interface {
	// Raise stores fence for key unless a greater fence is stored, and returns the fence that is
	// stored afterwards. The update must be atomic, and durable when Raise returns.
	Raise(ctx context.Context, key string, fence Fence) (Fence, error)
}

// StoredGuard returns a Guard that keeps its fences in s. It is safe only if Raise is atomic across
// all processes that use the store. Admit blocks as long as Raise does, and wraps its error.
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

// FenceHeader carries a fence in an HTTP request, as a bare decimal number.
const FenceHeader = "Distlock-Fence"

// FenceOf returns the fence in r's FenceHeader. ok reports whether the header is present. If the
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

// ParseFence parses a decimal number from 1 to 2^53-1 without a sign, spaces or leading zeros, as
// strconv.FormatUint writes it. The error matches ErrInvalid.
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

// RequireFence returns a handler that calls next if g admits the fence in the request's
// FenceHeader. Otherwise it answers 428 (no fence), 400 (malformed fence or invalid key), 412
// (stale fence) or 503 with Retry-After (g failed).
//
// The function key returns the key that the request touches, for example r.PathValue("sku"). It
// must not trust other data from the client. If key is nil, the key is the decoded URL path, so
// "/a%2Fb" and "/a/b" are the same key. If several paths lead to the same resource, you need a key
// function: fences are only compared under the same key. If a request touches several keys, call
// FenceOf and Guard.Admit in your own handler instead.
//
// Put RequireFence around each handler that writes under an exclusive lock, and around each handler
// from which a holder reads before it writes (see Guard). Authenticate the client first: a client
// can lock out others with a large fence.
//
// A client may be paused while it sends the body. RequireFence therefore calls g before next
// begins, when next has read the end of the body, and at most once a second while it reads. If the
// fence has become stale, Read returns an error that matches ErrStaleFence, and next must write
// nothing. So read the body to its end before you write: a JSON decoder stops earlier. The last
// check and the write of next are still two steps; see Guard.
//
// For JSON, use io.ReadAll and json.Unmarshal. FormValue hides errors, so first check the error of
// ParseForm, and for uploads that of ParseMultipartForm too. For forms over 10 MiB, put
// http.MaxBytesHandler inside RequireFence.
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

// FenceTransport is an http.RoundTripper that adds FenceHeader from the request's context (see
// FenceFrom). It sends a copy of the request with Base, by default http.DefaultTransport. It adds
// nothing if the context has no fence, or if the request already has the header. To send no fence,
// set the header to nil.
//
// A retry has the same fence, so a guard admits it again. An http.Client also sends the fence when
// it follows a redirect, even to another host, because the resource may have moved there. A fence
// is not secret: it only reveals roughly when the lock was taken. Use http.Client.CheckRedirect to
// forbid redirects.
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

// CloseIdleConnections closes the idle connections of Base, if Base supports that.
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
