package secure

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"slices"
	"testing"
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
		if _, _, err := creds.Accept(c.conn, member("a"), free); errors.Is(err, errTooMuch) != c.rejected {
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
