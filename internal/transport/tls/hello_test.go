package tls

import (
	"bytes"
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"strings"
	"testing"
)

// clientHello returns the first message of a TLS client.
func clientHello(conf *tls.Config) []byte {
	var hello recorder
	conf.InsecureSkipVerify = true
	_ = tls.Client(&hello, conf).Handshake()
	return hello.sent
}

// Package tls allocates 77 kB for a first message with 1,200 protocols.
func TestRejectedHellosAreNotParsed(t *testing.T) {
	creds := fromSecrets(t, one)
	self := member("a")
	hello := clientHello(&tls.Config{NextProtos: append(slices.Repeat([]string{"a"}, 1200), protocol)})
	allocations := testing.AllocsPerRun(10, func() {
		if _, err := creds.Accept(&recorder{in: hello}, self, free); !strings.Contains(err.Error(), "a different Secret") {
			t.Errorf("got error %v, want a Secret mismatch", err)
		}
	})
	if allocations > 30 {
		t.Errorf("a rejection makes %.0f allocations", allocations)
	}
}

func TestDialerCannotChooseACostlyCurve(t *testing.T) {
	creds := fromSecrets(t, one)
	keys, _ := creds.provider.authenticatorKeys(member("a"))
	const alert = 21 // the type of a TLS record
	for curve, rejected := range map[tls.CurveID]bool{tls.X25519: false, tls.CurveP384: true, tls.CurveP521: true} {
		conn := &recorder{in: clientHello(&tls.Config{
			NextProtos: []string{protocol, newAuthenticator(keys[0])}, CurvePreferences: []tls.CurveID{curve},
		})}
		_, err := creds.Accept(conn, member("a"), free)
		if bytes.HasPrefix(conn.sent, []byte{alert}) != rejected {
			t.Errorf("%v: got alert = %t (error %v), want %t", curve, !rejected, err, rejected)
		}
	}
}

// No first message without the secret begins a handshake.
func FuzzFirstMessage(f *testing.F) {
	creds, err := FromSecrets([]string{one})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(clientHello(&tls.Config{NextProtos: []string{protocol, newAuthenticator([]byte("another"))}}))
	f.Add([]byte("\x16\x03\x01\x00\x0c\x0adistlock/1Z"))
	f.Add([]byte("DLK1C"))
	f.Fuzz(func(t *testing.T, message []byte) {
		_, err := creds.Accept(&recorder{in: message}, Subject{}, func(bool) (func(), error) {
			t.Error("the handshake has begun")
			return func() {}, nil
		})
		if err == nil {
			t.Error("the dialer is accepted")
		}
	})
}

// An attacker with a replayed authenticator cannot make a process parse large certificates.
func TestHandshakesWithASecretAreShort(t *testing.T) {
	creds := fromSecrets(t, one)
	keys, _ := creds.provider.authenticatorKeys(member("a"))
	own, err := creds.provider.certificate(member("m"))
	if err != nil {
		t.Fatal(err)
	}
	ours, theirs := net.Pipe()
	defer ours.Close()
	go func() { // ends with the pipe
		defer theirs.Close()
		_ = tls.Client(theirs, &tls.Config{
			InsecureSkipVerify: true, NextProtos: []string{protocol, newAuthenticator(keys[0])},
			Certificates: []tls.Certificate{chain(*own, 30)},
		}).Handshake()
	}()
	if _, err := creds.Accept(ours, member("a"), free); !errors.Is(err, errHandshakeTooLong) {
		t.Errorf("the handshake ends with %v", err)
	}
}
