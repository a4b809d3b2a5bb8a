package tls

import (
	"cmp"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

// protocol is the ALPN name. It prevents cross-protocol attacks if other services use the same
// certificates.
const protocol = "distlock/1"

// Limits on a peer's handshake.
const (
	// maxChain is the maximum number of certificates in a peer's chain. It allows for a leaf,
	// intermediate CAs and the root, which some servers also send.
	maxChain      = 8
	maxChainBytes = 32 << 10 // for all those certificates in DER; one with ML-DSA-87 has 7.5 kB
	maxRSABits    = 8192     // size limit for each RSA key; other key types have fixed sizes

	// maxHandshake limits the bytes read from an unauthenticated peer. Besides the chain, it has room
	// for two ClientHellos, an ML-DSA-87 signature and the peer's greeting.
	maxHandshake = maxChainBytes + 12<<10

	// maxClientHello limits the size of the first message, in bytes, which is read before any CPU
	// budget applies. A member's ClientHello is about 1,600 bytes.
	maxClientHello = 4 << 10

	// maxAfterHello limits how many bytes a dialer may send during the handshake after its
	// ClientHello. It only applies when using a secret, where a member sends just one small
	// certificate. Without this limit, an attacker who replayed a member's ClientHello could send
	// large certificates.
	maxAfterHello = 4 << 10

	// minRead is the minimum number of bytes that one read counts against a handshake's byte limit,
	// since even a tiny read costs a system call. A full TCP segment is larger than this minimum.
	minRead = 512
)

// provider supplies and verifies certificates. It is implemented by secrets and pki.
type provider interface {
	// dialing returns the base configuration for an outgoing handshake. If the configuration sets
	// VerifyConnection, that callback runs after provider.verify, and receives the verified paths in
	// VerifiedChains. The same goes for incoming handshakes.
	dialing() *tls.Config
	// accepting returns the base configuration for an incoming handshake. The configuration calls
	// in.wait before running any user code, and calls the returned end function afterwards. This lets
	// other handshakes run while user code fetches a certificate or signature from another machine.
	accepting(in *incoming) *tls.Config
	// authenticatorKeys returns the HMAC keys that are accepted for an authenticator, the proof of
	// membership in a dialer's ClientHello. Dialers use the first key. The boolean result is true if
	// dialers without a valid authenticator must be rejected.
	authenticatorKeys(self Subject) (keys [][]byte, required bool)
	// certificate returns this process's certificate, or nil if the base configuration provides it.
	certificate(self Subject) (*tls.Certificate, error)
	// verify returns the paths from chain to a trusted root. server is true on the accepting side. An
	// attacker can send any chain, so rejecting one must always be cheap. in is nil outside an
	// incoming handshake.
	verify(chain []*x509.Certificate, server bool, in *incoming) (paths [][]*x509.Certificate, err error)
	// verifySubject returns an error unless the verified leaf belongs to peer.
	verifySubject(leaf *x509.Certificate, peer Subject) error
}

// Credentials authenticate a process and verify its peers. They are safe for concurrent use.
type Credentials struct {
	provider provider
	gossip   [][]byte
	values   [][]byte
	replays  replayCache

	// An incoming handshake holds one of these mutexes while it is using the CPU, so that a flood of
	// handshakes can't starve other goroutines. There are two, so that a dialer that proved membership
	// in its first message never waits behind an unauthenticated peer's cryptography.
	memberCPU   sync.Mutex // for dialers whose first message proved membership
	unprovenCPU sync.Mutex // for all other handshakes
}

// GossipKeys returns the keys for gossip packets, primary key first, or nil without a secret.
func (c *Credentials) GossipKeys() [][]byte { return c.gossip }

// ValueKeys is like GossipKeys, for the values of locks in the witness.
func (c *Credentials) ValueKeys() [][]byte { return c.values }

// Conn is a TLS stream whose peer has presented a trusted certificate.
type Conn struct {
	*tls.Conn
	raw        *metered
	leaf       *x509.Certificate
	validUntil time.Time // earliest expiry in leaf's chain
	provider   provider
}

// VerifySubject returns an error unless the peer's certificate matches the claimed identity.
func (c *Conn) VerifySubject(group, name string, server wire.UUID) error {
	return c.provider.verifySubject(c.leaf, Subject{Group: group, Name: name, Server: server})
}

// Read implements net.Conn. It can return a *RejectedPeerError, because in TLS 1.3 a dialer learns
// only after its handshake that its certificate was rejected.
func (c *Conn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if err != nil {
		err = refused(err)
	}
	return n, err
}

// Trust lifts the limit on how many bytes may be read from the peer. Call it once the peer's
// identity has been verified.
func (c *Conn) Trust() { c.raw.left = unmetered }

// Dial runs the dialing side of a handshake on raw, within raw's deadline. After an error, which
// may be a *RejectedPeerError, the caller must close raw.
func (c *Credentials) Dial(raw net.Conn, self Subject) (*Conn, error) {
	conf, err := c.config(c.provider.dialing(), self)
	if err != nil {
		return nil, err
	}
	if keys, _ := c.provider.authenticatorKeys(self); len(keys) > 0 {
		conf.NextProtos = append(conf.NextProtos, newAuthenticator(keys[0]))
	}
	m := &metered{Conn: raw, left: maxHandshake}
	return c.handshake(m, conf, nil)
}

// Accept runs the accepting side of a handshake.
//
// The step callback lets the caller limit CPU use. A step is the computation between two waits for
// the peer or for user code. Accept calls the callback before each step, and calls the returned
// done function afterwards. If the callback returns an error, the handshake fails.
//
// The preauthenticated argument is true if the dialer's first message had a valid authenticator (a
// proof of membership). When using a secret, Accept rejects dialers without one before the first
// step.
func (c *Credentials) Accept(raw net.Conn, self Subject, step func(preauthenticated bool) (done func(), err error)) (*Conn, error) {
	m := &metered{Conn: raw, left: maxClientHello}
	preauthenticated, err := c.checkClientHello(m, self)
	if err != nil {
		return nil, err
	}
	in := &incoming{wait: m.wait}
	conf, err := c.config(c.provider.accepting(in), self)
	if err != nil {
		return nil, err
	}
	conf.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		in.hello = hello
		return nil, nil
	}
	m.cpu = &c.unprovenCPU
	if preauthenticated {
		m.cpu = &c.memberCPU
	}
	m.step = func() (func(), error) { return step(preauthenticated) }
	defer func() { // release m.cpu even on panic, or other handshakes would block forever
		m.endStep()
		m.cpu = nil
	}()
	m.beginStep()
	if m.stopped != nil {
		return nil, m.stopped
	}
	conn, err := c.handshake(m, conf, in)
	return conn, cmp.Or(m.stopped, err)
}

// Values for the server argument, which is true on the accepting side of a handshake.
const (
	asServer = true
	asClient = false
)

// handshake runs a handshake, which is an outgoing one if in is nil.
func (c *Credentials) handshake(m *metered, conf *tls.Config, in *incoming) (*Conn, error) {
	server := in != nil
	var validUntil time.Time
	restrict := conf.VerifyConnection
	// InsecureSkipVerify disables the built-in chain and host name checks. We verify the chain
	// ourselves instead, on both sides. The host name check doesn't apply, because members'
	// certificates don't name the dialed host.
	conf.ClientAuth = tls.RequireAnyClientCert
	conf.InsecureSkipVerify = true
	conf.VerifyConnection = func(s tls.ConnectionState) (err error) {
		s.VerifiedChains, err = c.verify(s.PeerCertificates, server, in)
		if err != nil {
			return err
		}
		validUntil = earliestExpiry(longestLived(s.VerifiedChains))
		if restrict == nil {
			return nil
		}
		if err := restrict(s); err != nil {
			return &certificateError{err}
		}
		return nil
	}
	side := tls.Client
	if server {
		side = tls.Server
	}
	tc := side(m, conf)
	if err := tc.Handshake(); err != nil {
		return nil, explain(shorten(err))
	}
	state := tc.ConnectionState()
	if state.NegotiatedProtocol != protocol {
		return nil, &RejectedPeerError{Text: "it is not a distlock process, although it has a certificate that is accepted here"}
	}
	return &Conn{Conn: tc, raw: m, leaf: state.PeerCertificates[0], validUntil: validUntil, provider: c.provider}, nil
}

func (c *Credentials) config(conf *tls.Config, self Subject) (*tls.Config, error) {
	own, err := c.provider.certificate(self)
	if err != nil {
		return nil, err
	}
	if own != nil {
		conf.Certificates = []tls.Certificate{*own}
	}
	conf.MinVersion = tls.VersionTLS13
	if len(conf.CurvePreferences) == 0 {
		conf.CurvePreferences = defaultCurves()
	}
	conf.NextProtos = []string{protocol}
	conf.SessionTicketsDisabled = true      // every stream does a full handshake
	conf.DynamicRecordSizingDisabled = true // small records only help browsers
	return conf, nil
}

// defaultCurves returns only cheap key exchanges, because the dialer picks one and may be an
// attacker. P-521, for example, costs five times as much as these. crypto/tls drops those that
// GODEBUG's fips140 or tlskex forbid, and neither forbids the first.
func defaultCurves() []tls.CurveID {
	return []tls.CurveID{tls.X25519MLKEM768, tls.X25519, tls.CurveP256}
}

// verify returns the paths from chain to a root, unless chain exceeds a limit or is not trusted.
func (c *Credentials) verify(chain []*x509.Certificate, server bool, in *incoming) (paths [][]*x509.Certificate, err error) {
	switch n := len(chain); {
	case n == 0:
		err = errors.New("there is none")
	case n > maxChain:
		err = fmt.Errorf("its chain has %d certificates; the maximum is %d", n, maxChain)
	case sizeOf(chain) > maxChainBytes:
		err = fmt.Errorf("its chain has %d bytes; the maximum is %d, so use fewer intermediate CAs", sizeOf(chain), maxChainBytes)
	case slices.ContainsFunc(chain, hasLargeKey):
		err = errLargeKey
	default:
		paths, err = c.provider.verify(chain, server, in)
	}
	if err == nil {
		paths, err = allowedPaths(paths)
	}
	if err != nil {
		return nil, &certificateError{err}
	}
	return paths, nil
}

// sizeOf returns the size of chain in DER, in bytes.
func sizeOf(chain []*x509.Certificate) (size int) {
	for _, cert := range chain {
		size += len(cert.Raw)
	}
	return size
}

var errLargeKey = fmt.Errorf("the chain has an RSA key of more than %d bits", maxRSABits)

// hasLargeKey reports whether cert has an RSA key larger than maxRSABits.
func hasLargeKey(cert *x509.Certificate) bool {
	key, ok := cert.PublicKey.(*rsa.PublicKey)
	return ok && key.N.BitLen() > maxRSABits
}

// certificateError means that this process rejected the peer's certificate.
type certificateError struct{ err error }

func (e *certificateError) Error() string {
	return fmt.Sprintf("its certificate is not accepted: %v", e.err)
}
func (e *certificateError) Unwrap() error { return e.err }

// RejectedPeerError means that the peer's credentials or protocol do not match this process's.
type RejectedPeerError struct {
	Text string // describes the mismatch; printed after the peer's address
	Err  error  // the underlying error; may be nil
}

func (e *RejectedPeerError) Error() string {
	if e.Err == nil {
		return e.Text
	}
	return fmt.Sprintf("%s (%v)", e.Text, e.Err)
}

func (e *RejectedPeerError) Unwrap() error { return e.Err }

// IsRejection returns true. It implements mux.Rejection.
func (e *RejectedPeerError) IsRejection() bool { return true }

// longError truncates an error's message. crypto/x509 errors quote certificate fields, which an
// attacker controls.
type longError struct {
	error
	start string // the truncated message
}

func (e *longError) Error() string { return e.start + "..." }
func (e *longError) Unwrap() error { return e.error }

const maxErrorText = 512 // length at which an error message is truncated, in bytes

func shorten(err error) error {
	if text := err.Error(); len(text) > maxErrorText {
		return &longError{err, strings.ToValidUTF8(text[:maxErrorText], "")}
	}
	return err
}

// explain converts an authentication failure to a *RejectedPeerError. Other errors are unchanged.
func explain(err error) error {
	switch invalid, isInvalid := errors.AsType[x509.CertificateInvalidError](err); {
	case isInvalid && invalid.Reason == x509.Expired:
		return &RejectedPeerError{Text: "its certificate is expired or not yet valid; renew it, or correct the clocks", Err: err}
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return &RejectedPeerError{Text: "the peer has a different Secret, or a certificate from another authority; use the same Secret or authority in all processes", Err: err}
	case errors.As(err, new(*certificateError)):
		return &RejectedPeerError{Text: "its certificate is not trusted here", Err: err}
	case errors.As(err, new(tls.RecordHeaderError)):
		return err // unchanged, so that package mux can recognize a distlock peer without TLS
	case errors.As(err, new(tls.AlertError)), isRemoteAlert(err):
		return refused(err)
	}
	return err
}

// isRemoteAlert reports whether err is a TLS alert sent by the peer. It compares the operation
// name, because crypto/tls doesn't export the alert's type.
func isRemoteAlert(err error) bool {
	remote, ok := errors.AsType[*net.OpError](err)
	return ok && remote.Op == "remote error"
}

// refused converts a TLS alert from the peer to a *RejectedPeerError. Other errors are unchanged.
func refused(err error) error {
	if !isRemoteAlert(err) {
		return err
	}
	return &RejectedPeerError{Text: "the peer rejects this process: it has a different Secret or certificate authority; " +
		"use the same one in all processes; if this process's certificate has expired or is excluded, the peer's log says so", Err: err}
}

// metered wraps a stream to limit the bytes read from an unauthenticated peer. During an incoming
// handshake it also limits CPU use, by treating the work between two waits as one step that needs
// permission to run (see Credentials.Accept).
type metered struct {
	net.Conn
	unread []byte // consumed by checkClientHello; Read returns these first
	// left is how many more bytes may be read, or the constant unmetered if there is no limit. It
	// needs no lock, because it is set before the stream is passed to another goroutine.
	left int

	// The fields below are set only during an incoming handshake.
	cpu      *sync.Mutex // serializes handshakes' CPU work; released during I/O and user code
	holdsCPU bool
	step     func() (done func(), err error)
	done     func() // call when the current step ends; nil between steps
	stopped  error  // set once the handshake is denied more CPU time
}

const unmetered = -1

var errHandshakeTooLong = errors.New("the peer's handshake is too long, or arrives in too many pieces")

func (m *metered) Read(p []byte) (int, error) {
	if len(m.unread) > 0 {
		n := copy(p, m.unread)
		m.unread = m.unread[n:]
		if len(m.unread) == 0 {
			m.unread = nil // frees the buffer
		}
		return n, nil
	}
	if m.left == unmetered {
		return m.Conn.Read(p)
	}
	if m.left == 0 {
		return 0, errHandshakeTooLong
	}
	end := m.wait()
	n, err := m.Conn.Read(p[:min(len(p), m.left)])
	end()
	if m.stopped != nil {
		return 0, m.stopped
	}
	m.left = max(0, m.left-max(n, minRead))
	return n, err
}

func (m *metered) Write(p []byte) (int, error) {
	defer m.wait()()
	return m.Conn.Write(p)
}

// wait ends the current step and unlocks m.cpu, so that other handshakes can run while this one
// blocks. It returns a function that begins the next step.
func (m *metered) wait() (end func()) {
	if m.cpu == nil {
		return func() {}
	}
	m.endStep()
	return m.beginStep
}

// beginStep locks m.cpu and asks for permission to do more CPU work. If permission is denied, it
// closes the stream. It sends no TLS alert, because the dialer would conclude that its certificate
// was rejected.
func (m *metered) beginStep() {
	m.takeCPU()
	if m.stopped != nil {
		return
	}
	done, err := m.step()
	if err != nil {
		m.stopped = err
		m.Close()
		return
	}
	m.done = done
}

// takeCPU locks m.cpu. A panic cannot leave it locked, because Accept defers endStep.
func (m *metered) takeCPU() {
	m.cpu.Lock()
	m.holdsCPU = true
}

// endStep reports the end of the handshake's current stretch of CPU work, and unlocks m.cpu. It is
// a no-op if m.cpu isn't held.
func (m *metered) endStep() {
	if !m.holdsCPU {
		return
	}
	defer m.cpu.Unlock()
	done := m.done
	m.holdsCPU = false
	m.done = nil
	if done != nil {
		done()
	}
}
