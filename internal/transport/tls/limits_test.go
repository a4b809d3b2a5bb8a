package tls

import (
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"math/big"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/tests/harness/testpki"
)

// segmented returns at most size bytes for each read.
type segmented struct {
	net.Conn
	size int
}

func (s segmented) Read(p []byte) (int, error) { return s.Conn.Read(p[:min(len(p), s.size)]) }

func TestClientHelloIsBoundedInBytesAndReads(t *testing.T) {
	creds := fromSecrets(t, one)
	var ordinary, long recorder
	_, _ = creds.Dial(&ordinary, member("m"))
	protos := slices.Repeat([]string{"a"}, maxClientHello/2)
	_ = tls.Client(&long, &tls.Config{InsecureSkipVerify: true, NextProtos: protos}).Handshake()
	for name, c := range map[string]struct {
		conn     net.Conn
		rejected bool
	}{
		"many protocols":     {&recorder{in: long.sent}, true},
		"single bytes":       {segmented{&recorder{in: ordinary.sent}, 1}, true},
		"small TCP segments": {segmented{&recorder{in: ordinary.sent}, 524}, false},
	} {
		if _, _, err := creds.Accept(c.conn, member("a"), free); errors.Is(err, errHandshakeTooLong) != c.rejected {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestABusyPeerIsNotReportedAsAnotherSecret(t *testing.T) {
	creds := fromSecrets(t, one)
	ours, theirs := net.Pipe()
	defer ours.Close()
	go func() { // ends with the pipe
		_, _, _ = creds.Accept(theirs, member("a"), func(bool) error { return errors.New("busy") })
	}()
	if _, err := creds.Dial(ours, member("m")); !errors.Is(err, io.EOF) {
		t.Errorf("the dial fails with %v, want EOF", err)
	}
}

func TestMembersDoNotWaitForHandshakesOfOutsiders(t *testing.T) {
	ca := testpki.New(t)
	own := ca.Issue(t, time.Now().Add(time.Hour), both, "m")
	creds := fromTLS(t, &tls.Config{Certificates: []tls.Certificate{own}, RootCAs: ca.Pool})
	self := Subject{Name: "m", Cluster: wire.NewUUID()}
	var outsider, known recorder
	_, _ = creds.Dial(&outsider, Subject{})
	_, _ = creds.Dial(&known, self)
	answer, ended := &recorder{in: known.sent}, make(chan struct{})
	_, _, _ = creds.Accept(&recorder{in: outsider.sent}, self, func(bool) error { // holds the mutex
		go func() { // ends after the first message
			defer close(ended)
			_, _, _ = creds.Accept(answer, self, free)
		}()
		select {
		case <-ended:
		case <-time.After(10 * time.Second):
			t.Error("the member waits for the outsider")
		}
		return nil
	})
	if <-ended; len(answer.sent) == 0 {
		t.Error("the member gets no answer")
	}
}

func TestKeysOfAChainAreBounded(t *testing.T) {
	creds := fromTLS(t, &tls.Config{Certificates: []tls.Certificate{{}}, RootCAs: x509.NewCertPool()})
	for _, bits := range []uint{maxRSABits, maxRSABits + 1} {
		key := &rsa.PublicKey{N: new(big.Int).Lsh(big.NewInt(1), bits-1), E: 65537}
		err := creds.verify([]*x509.Certificate{{}, {PublicKey: key}}, true)
		if errors.Is(err, errLargeKey) != (bits > maxRSABits) {
			t.Errorf("%d bits: %v", bits, err)
		}
	}
}
