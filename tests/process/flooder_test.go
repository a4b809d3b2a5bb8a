//go:build long && unix

package process

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// floodEnv makes the test's binary a process that floods members with connections until its
// standard input ends.
const floodEnv = "DISTLOCK_TEST_FLOOD"

// attack describes how a flooding process uses each connection.
type attack struct {
	Targets []string `json:"targets"`
	Hosts   int      `json:"hosts"` // number of source addresses besides the members' address
	Spin    bool     `json:"spin"`  // no connections: it only computes
	Close   bool     `json:"close"` // close each connection at once
	Hello   []byte   `json:"hello"` // the first message; if empty, nothing is sent
	Chain   [][]byte `json:"chain"` // certificates for a full handshake that offers Protos
	Protos  []string `json:"protos"`
}

const (
	floodRate    = 5000 // connections per second, if one processor is fast enough
	floodWidth   = 1500 // connections at a time
	floodNice    = 9    // nice value relative to the members, so that they get their processors
	floodTimeout = 10 * time.Second
)

// runFlood uses one processor at most, and prints how many connections it has opened.
func runFlood(in io.Reader, out io.Writer) {
	runtime.GOMAXPROCS(1)
	decoder := json.NewDecoder(in)
	var a attack
	err := decoder.Decode(&a)
	if own, errNice := unix.Getpriority(unix.PRIO_PROCESS, 0); errNice == nil {
		// Linux's getpriority returns 20 minus the nice value. PRIO_PROCESS would change only this
		// thread there. The process has a group of its own, and PRIO_PGRP reaches all its threads.
		_ = unix.Setpriority(unix.PRIO_PGRP, 0, 20-own+floodNice)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	ctx, cancel := context.WithCancel(context.Background())
	go func() { // ends with the test that started this process
		defer cancel()
		_, _ = io.Copy(io.Discard, in)
	}()
	fmt.Fprintln(out, a.run(ctx))
}

// run opens connections until ctx ends, and returns how many.
func (a *attack) run(ctx context.Context) (opened int64) {
	var count atomic.Int64
	var open sync.WaitGroup
	places := make(chan struct{}, floodWidth)
	began := time.Now()
	for n := 0; ctx.Err() == nil; {
		if a.Spin {
			n++
			continue
		}
		if due := began.Add(time.Duration(n) * time.Second / floodRate); time.Now().Before(due) {
			time.Sleep(time.Millisecond)
			continue
		}
		select {
		case places <- struct{}{}:
		case <-ctx.Done():
			continue
		}
		n++
		open.Go(func() { // ends with ctx
			defer func() { <-places }()
			if a.once(ctx, n) == nil {
				count.Add(1)
			}
		})
	}
	open.Wait()
	return count.Load()
}

// once opens one connection. Every second one comes from the members' own address.
func (a *attack) once(ctx context.Context, n int) error {
	d := net.Dialer{Timeout: floodTimeout, KeepAlive: -1}
	if n%2 == 0 {
		d.LocalAddr = &net.TCPAddr{IP: net.IPv4(127, 0, 0, byte(2+n/2%a.Hosts))}
	}
	c, err := d.DialContext(ctx, "tcp", a.Targets[n%len(a.Targets)])
	if err != nil {
		return err
	}
	defer c.Close()
	_ = c.(*net.TCPConn).SetLinger(0) // so that this machine does not run out of ports
	if a.Close {
		return nil
	}
	defer context.AfterFunc(ctx, func() { c.Close() })()
	_ = c.SetDeadline(time.Now().Add(floodTimeout))
	if a.Chain != nil {
		own := &tls.Certificate{Certificate: a.Chain, PrivateKey: forger{}}
		c = tls.Client(c, &tls.Config{InsecureSkipVerify: true, NextProtos: a.Protos,
			GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return own, nil }})
	}
	if len(a.Hello) > 0 {
		_, _ = c.Write(a.Hello)
	}
	_, _ = c.Read(make([]byte, 1)) // until the member answers or closes the connection
	return nil
}

// forger returns invalid signatures, which cost an attacker nothing.
type forger struct{}

func (forger) Public() crypto.PublicKey { return &ecdsa.PublicKey{Curve: elliptic.P256()} }

func (forger) Sign(io.Reader, []byte, crypto.SignerOpts) ([]byte, error) {
	return make([]byte, 64), nil
}
