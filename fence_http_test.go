package distlock

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock/internal/testkit/testseed"
)

func TestParseFence(t *testing.T) {
	for text, want := range map[string]Fence{
		"1": 1, "10": 10, "1795400835142333": 1795400835142333, "9007199254740991": maxFence,
		"": 0, "0": 0, "00": 0, "01": 0, "-1": 0, "+1": 0, " 1": 0, "1 ": 0, "1\n": 0, "1,2": 0, "1_0": 0, "1e3": 0, "0x1": 0, "1.0": 0, "١": 0, "1\x00": 0, "/": 0, ":": 0,
		"9007199254740992": 0, "9999999999999999": 0, "18446744073709551617": 0, "99999999999999999999999999": 0,
	} {
		got, err := ParseFence(text)
		if got != want || (err == nil) != (want != 0) || err != nil && !errors.Is(err, ErrInvalid) {
			t.Errorf("%q is read as %d, %v; want %d", text, got, err, want)
		}
	}
}

// ParseFence accepts only the form that strconv writes.
func FuzzParseFence(f *testing.F) {
	for _, text := range []string{"1", "0", "9007199254740991", "9007199254740992", "18446744073709551617", "+1", "01", "1 ", ""} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		n, err := strconv.ParseUint(text, 10, 64)
		good := err == nil && n >= 1 && n <= maxFence && strconv.FormatUint(n, 10) == text
		if got, err := ParseFence(text); (err == nil) != good || good && got != Fence(n) || !good && got != 0 {
			t.Errorf("%q is read as %d, %v", text, got, err)
		}
	})
}

// The default key is the decoded path, so all spellings of a path share one key.
func TestRequireFencePaths(t *testing.T) {
	h := RequireFence(NewGuard(), nil, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(204) }))
	for i, c := range []struct {
		target, fence string
		code          int
	}{
		{"/a/b?x=1", "10", 204}, {"/a/b?x=2", "9", 412}, {"/a%2Fb", "9", 412}, {"/%61/b", "9", 412}, {"/a%2fb", "11", 204}, {"/a/b", "10", 412},
		{"/a/c", "5", 204}, {"/a%20b", "4", 204}, {"/a%20b", "3", 412}, {"/A/b", "2", 204},
		{"/" + strings.Repeat("k", 1024), "1", 400}, // too long for a key
	} {
		r := httptest.NewRequest(http.MethodPut, c.target, nil)
		r.Header.Set(FenceHeader, c.fence)
		w := httptest.NewRecorder()
		if h.ServeHTTP(w, r); w.Code != c.code {
			t.Errorf("%d: %s with %s: %d %s; want %d", i, c.target, c.fence, w.Code, w.Body, c.code)
		}
	}
}

// In raw requests the header name is case-insensitive, spaces around the value are ignored, and a
// repeated header is rejected.
func TestRequireFenceOnTheWire(t *testing.T) {
	s := httptest.NewServer(RequireFence(NewGuard(), nil, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(204) })))
	defer s.Close()
	for lines, code := range map[string]int{
		"distlock-fence: 7\r\n": 204, "DISTLOCK-FENCE:  7 \r\n": 204, "Distlock-Fence: 7\r\ndistlock-fence: 7\r\n": 400, "Distlock-Fence: 7, 7\r\n": 400,
		"Distlock-Fence: 7\r\n 8\r\n": 400, "Distlock_Fence: 7\r\n": 428, "Distlock-Fence:\r\n": 400, "": 428,
	} {
		conn, err := net.Dial("tcp", s.Listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		_, err = io.WriteString(conn, "POST /a HTTP/1.1\r\nHost: a\r\nConnection: close\r\n"+lines+"Content-Length: 0\r\n\r\n")
		if err != nil {
			t.Fatal(err)
		}
		resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil {
			t.Fatalf("%q: got error %v, want a response", lines, err)
		}
		_ = resp.Body.Close()
		_ = conn.Close()
		if resp.StatusCode != code {
			t.Errorf("%q is answered %d; want %d", lines, resp.StatusCode, code)
		}
	}
}

func TestFenceTravelsByHTTP2(t *testing.T) {
	s := httptest.NewUnstartedServer(RequireFence(NewGuard(), nil, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ProtoMajor != 2 {
			t.Errorf("the request came by %s", r.Proto)
		}
		w.WriteHeader(204)
	})))
	s.EnableHTTP2 = true
	s.StartTLS()
	defer s.Close()
	client := s.Client()
	client.Transport = FenceTransport{Base: client.Transport}
	for i, c := range []struct {
		fence Fence    // in the context
		given []string // in the header
		code  int
	}{{8, nil, 204}, {7, nil, 412}, {0, nil, 428}, {9, []string{"8"}, 204}, {9, []string{"8", "9"}, 400}, {9, []string{}, 428}} {
		r, err := http.NewRequestWithContext(withGrant(t.Context(), c.fence), http.MethodPost, s.URL+"/a", nil)
		if err != nil {
			t.Fatal(err)
		}
		if c.given != nil {
			r.Header["distlock-fence"] = c.given // not in canonical form
		}
		resp, err := client.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		_ = resp.Body.Close()
		if resp.StatusCode != c.code {
			t.Errorf("%d: answered %d; want %d", i, resp.StatusCode, c.code)
		}
	}
}

// A redirected request carries its body and exactly one fence, also to another host.
func TestFenceFollowsARedirect(t *testing.T) {
	var got []string
	there := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		got = append(got, r.Header[FenceHeader]...)
		body, err := io.ReadAll(r.Body)
		if err != nil || string(body) != "one" {
			t.Errorf("the body is %q, %v", body, err)
		}
	}))
	defer there.Close()
	u, err := url.Parse(there.URL)
	if err != nil {
		t.Fatal(err)
	}
	here := httptest.NewServer(http.RedirectHandler("http://localhost:"+u.Port()+"/a", http.StatusTemporaryRedirect))
	defer here.Close()
	client := &http.Client{Transport: FenceTransport{Base: &http.Transport{}}}
	defer client.CloseIdleConnections()
	r, err := http.NewRequestWithContext(withGrant(t.Context(), 33), http.MethodPost, here.URL, strings.NewReader("one"))
	if err != nil {
		t.Fatal(err)
	}
	resp, err := client.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	_ = resp.Body.Close()
	if len(got) != 1 || got[0] != "33" {
		t.Errorf("the fence arrives as %q", got)
	}
}

// A broken store is reported as a server error, not as a client error.
func TestRequireFenceOverABrokenStore(t *testing.T) {
	h := RequireFence(StoredGuard(mapStore{lies: true}), nil, http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("the request was admitted") }))
	r := httptest.NewRequest(http.MethodPost, "/a", nil)
	r.Header.Set(FenceHeader, "7")
	w := httptest.NewRecorder()
	if h.ServeHTTP(w, r); w.Code != http.StatusServiceUnavailable || w.Header().Get("Retry-After") == "" {
		t.Errorf("answered %d %s", w.Code, w.Body)
	}
}

// A holder reads a counter and writes it back, and is paused after a random byte of its requests.
// A newer holder reads during the pause, and writes before or after the old holder resumes.
func TestRequireFenceRejectsAPausedHolder(t *testing.T) {
	t.Parallel()
	seed := testseed.First(t)
	t.Logf("rerun: %s", testseed.Command(t, seed, "."))
	random := rand.New(rand.NewPCG(seed, 0))
	counter := &httpCounter{begun: make(chan struct{}, 1)}
	server := httptest.NewServer(RequireFence(NewGuard(), nil, counter))
	t.Cleanup(server.Close)
	old, newer := dialRawHTTP(t, server), dialRawHTTP(t, server)
	for round := range 1000 {
		fence, want := 2*round+1, counter.Load()
		head, body := counterPut(random, fence, want+1)
		request := head + body
		// The handler cannot write before the closing bracket has arrived.
		inBody := len(head) + random.IntN(strings.Index(body, "]")+1)
		sent := []int{0, random.IntN(len(head)), inBody, inBody, len(request)}[random.IntN(5)]
		if sent > 0 || random.IntN(2) == 0 {
			old.finish(counterGet(fence), http.StatusOK)
		}
		old.send(request[:sent])
		if sent >= len(head) {
			<-counter.begun
		}
		rest := request[sent:]
		if rest == "" { // paused after the write: the holder resends the request later
			old.finish("", http.StatusOK)
			want, rest = want+1, request
		}

		newer.finish(counterGet(fence+1), http.StatusOK)
		steps := []func(){
			func() {
				if sent != inBody {
					old.finish(rest, http.StatusPreconditionFailed)
					return
				}
				// The newer holder has interrupted the upload, so the server has responded and hung up.
				old.finish("", http.StatusPreconditionFailed)
				old.conn.Close()
				old = dialRawHTTP(t, server)
			},
			func() {
				want += 2
				head, body := counterPut(random, fence+1, want)
				newer.finish(head+body, http.StatusOK)
				<-counter.begun
			},
		}
		for _, i := range random.Perm(len(steps)) {
			if steps[i](); counter.Load() != want {
				t.Fatalf("paused after %q: counter %d, want %d", request[:sent], counter.Load(), want)
			}
		}
	}
}

type guardFunc func() error

func (g guardFunc) Admit(context.Context, string, Fence) error { return g() }

// The handler reads 100 bytes one by one, and each takes the same time.
func TestRequireFenceSpacesItsChecks(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		length, reads      int64
		interval, guarding time.Duration
		want               []int64 // the number of bytes that the handler has at each check
	}{
		"fast":                   {length: 100, reads: 102, want: []int64{0, 99}},
		"fast, chunked":          {length: -1, reads: 102, want: []int64{0, 100}},
		"without reading io.EOF": {length: 100, reads: 100, want: []int64{0, 99}},
		"longer than announced":  {length: 10, reads: 102, want: []int64{0, 9, 100}},
		"slow":                   {length: 100, reads: 102, interval: 25 * ms, want: []int64{0, 39, 79, 99}},
		"paused":                 {length: -1, reads: 2, interval: time.Second, want: []int64{0, 0, 1}},
		"a slow guard":           {length: 100, reads: 102, guarding: 2 * time.Second, want: []int64{0, 99}},
	} {
		// Each check in turn finds the fence stale, and at last none.
		for stale := 2; stale <= len(c.want)+1; stale++ {
			synctest.Test(t, func(t *testing.T) {
				var got []int64
				var read int64
				var last error
				g := guardFunc(func() error {
					time.Sleep(c.guarding)
					if got = append(got, read); len(got) == stale {
						return ErrStaleFence
					}
					return nil
				})
				r := httptest.NewRequest(http.MethodPut, "/a", strings.NewReader(strings.Repeat("x", 100)))
				r.Header.Set(FenceHeader, "7")
				r.ContentLength = c.length
				RequireFence(g, nil, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
					for range c.reads {
						time.Sleep(c.interval)
						n, err := r.Body.Read(make([]byte, 1))
						read, last = read+int64(n), err
					}
				})).ServeHTTP(httptest.NewRecorder(), r)
				want, rejected := c.want[:min(stale, len(c.want))], stale <= len(c.want)
				if !slices.Equal(got, want) || errors.Is(last, ErrStaleFence) != rejected || rejected && read != want[stale-1] {
					t.Errorf("%s, stale at check %d: checks after %v bytes, want %v; %d bytes read, %v", name, stale, got, want, read, last)
				}
			})
		}
	}
}

// httpCounter is a handler that relies on RequireFence alone.
type httpCounter struct {
	atomic.Int64
	begun chan struct{} // receives a value when the headers of a PUT were admitted
}

func (c *httpCounter) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodGet {
		fmt.Fprint(w, c.Load())
		return
	}
	c.begun <- struct{}{}
	var value [1]int64
	err := json.NewDecoder(r.Body).Decode(&value) // stops at the closing bracket, before io.EOF
	if err == nil && r.URL.Query().Has("drain") {
		_, err = io.Copy(io.Discard, r.Body)
	}
	switch {
	case errors.Is(err, ErrStaleFence):
		w.WriteHeader(http.StatusPreconditionFailed)
	case err != nil:
		w.WriteHeader(http.StatusBadRequest)
	default:
		c.Store(value[0])
	}
}

func counterGet(fence int) string {
	return fmt.Sprintf("GET /n HTTP/1.1\r\nHost: a\r\nDistlock-Fence: %d\r\n\r\n", fence)
}

// counterPut returns a request with random padding that is either chunked or of a known length.
func counterPut(random *rand.Rand, fence int, value int64) (head, body string) {
	padding, chunked := random.IntN(2)*1000, random.IntN(2) == 0
	target := "/n?drain"
	if padding == 0 && !chunked && random.IntN(2) == 0 { // the decoder reads it all
		target = "/n"
	}
	head = fmt.Sprintf("PUT %s HTTP/1.1\r\nHost: a\r\nDistlock-Fence: %d\r\n", target, fence)
	body = fmt.Sprintf("[%*d]%*s", random.IntN(1000), value, padding, "")
	if !chunked {
		return head + fmt.Sprintf("Content-Length: %d\r\n\r\n", len(body)), body
	}
	body = fmt.Sprintf("%x\r\n%s\r\n0\r\n\r\n", len(body), body)
	return head + "Transfer-Encoding: chunked\r\n\r\n", body
}

// rawHTTP is an HTTP/1.1 client that can stop after any byte.
type rawHTTP struct {
	t       *testing.T
	conn    net.Conn
	replies *bufio.Reader
}

func dialRawHTTP(t *testing.T, server *httptest.Server) rawHTTP {
	conn, err := net.Dial("tcp", server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return rawHTTP{t, conn, bufio.NewReader(conn)}
}

func (c rawHTTP) send(text string) {
	c.t.Helper()
	c.conn.SetDeadline(time.Now().Add(time.Minute)) // fails the test if a holder is blocked
	if _, err := io.WriteString(c.conn, text); err != nil {
		c.t.Fatal(err)
	}
}

// finish sends the rest of a request and checks the status of the response.
func (c rawHTTP) finish(rest string, want int) {
	c.t.Helper()
	c.send(rest)
	resp, err := http.ReadResponse(c.replies, nil)
	if err != nil {
		c.t.Fatal(err)
	}
	resp.Body.Close()
	if resp.StatusCode != want {
		c.t.Fatalf("status %d, want %d", resp.StatusCode, want)
	}
}

func TestRequireFenceLeavesNoUploads(t *testing.T) {
	const body = "--b\r\nContent-Disposition: form-data; name=f; filename=f\r\n\r\ncontent\r\n--b--\r\n"
	r := httptest.NewRequest("POST", "/", strings.NewReader(body))
	r.Header.Set("Content-Type", "multipart/form-data; boundary=b")
	r.Header.Set(FenceHeader, "3")
	RequireFence(NewGuard(), nil, http.HandlerFunc(func(_ http.ResponseWriter, inner *http.Request) {
		if r = inner; r.ParseMultipartForm(1) != nil {
			t.Fatal("the form is malformed")
		}
	})).ServeHTTP(httptest.NewRecorder(), r)
	if _, err := r.MultipartForm.File["f"][0].Open(); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("opening the upload after the request: %v", err)
	}
}
