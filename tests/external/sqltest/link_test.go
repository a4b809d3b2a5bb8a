package sqltest

import (
	"bytes"
	"fmt"
	"net"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
)

// link is the network between a client and a database server. A test can break it.
type link struct {
	dsn, port string // of the link itself; dsn is only set for PostgreSQL
	network   string // of the server

	mu      sync.Mutex // guards the fields below
	server  string     // "" while new connections get no answer
	delay   time.Duration
	trigger []byte     // see silenceAt
	conns   []net.Conn // of the clients, in the order of their arrival
	silent  int        // so many of conns pass no more data
	hanging int        // connections on which a client has sent data in vain
}

// newLink returns a link to the PostgreSQL server of dsn. It ends with the test.
func newLink(t *testing.T, dsn string) *link {
	k := newLinkTo(t, "tcp", addressOf(t, dsn))
	k.dsn = fmt.Sprintf("%s host=127.0.0.1 port=%s", dsn, k.port) // the last value of a setting counts
	return k
}

// newLinkTo returns a link to the server at address. It ends with the test.
func newLinkTo(t *testing.T, network, address string) *link {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	k := &link{port: strconv.Itoa(listener.Addr().(*net.TCPAddr).Port), network: network, server: address}
	t.Cleanup(func() {
		listener.Close()
		k.reset()
	})
	go func() { // ends with listener
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go k.serve(client) // ends with the connection
		}
	}()
	return k
}

func addressOf(t *testing.T, dsn string) string {
	config, err := pgx.ParseConfig(dsn)
	if err != nil {
		t.Fatal(err)
	}
	return net.JoinHostPort(config.Host, strconv.Itoa(int(config.Port)))
}

func (k *link) serve(client net.Conn) {
	k.mu.Lock()
	number, address := len(k.conns), k.server
	k.conns = append(k.conns, client)
	if address == "" {
		k.silent, k.hanging = number+1, k.hanging+1
	}
	k.mu.Unlock()
	if address == "" {
		return
	}
	server, err := net.Dial(k.network, address)
	if err != nil {
		client.Close()
		return
	}
	defer server.Close()
	go k.pass(number, client, server) // ends with server
	isSilent := k.pass(number, server, client)
	if isSilent {
		k.change(func() { k.hanging++ })
	}
}

// pass copies data until a connection ends, or until the link has silenced it.
func (k *link) pass(number int, to, from net.Conn) (isSilent bool) {
	for buffer := make([]byte, 32<<10); ; {
		n, readErr := from.Read(buffer)
		if k.isTrigger(buffer[:n]) {
			k.silence()
		}
		var delay time.Duration
		k.change(func() { isSilent, delay = number < k.silent, k.delay })
		if isSilent {
			return true
		}
		time.Sleep(delay)
		if _, err := to.Write(buffer[:n]); err != nil || readErr != nil {
			to.Close()
			return false
		}
	}
}

func (k *link) change(f func()) {
	k.mu.Lock()
	defer k.mu.Unlock()
	f()
}

// silence makes all connections hang for good, as if the server's machine had lost its power. New
// ones hang too, until leadTo.
func (k *link) silence() { k.change(func() { k.server, k.silent = "", len(k.conns) }) }

// silenceAt calls silence as soon as text is about to cross the link. The returned function closes
// all connections, and lets new ones work.
func (k *link) silenceAt(text string) (restore func()) {
	var server string
	k.change(func() { server, k.trigger = k.server, []byte(text) })
	return func() {
		k.change(func() { k.server, k.trigger = server, nil })
		k.reset()
	}
}

func (k *link) isTrigger(data []byte) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.trigger != nil && bytes.Contains(data, k.trigger)
}

// leadTo sends new connections to the server of dsn.
func (k *link) leadTo(t *testing.T, dsn string) {
	address := addressOf(t, dsn)
	k.change(func() { k.server = address })
}

// slow delays all data by d in each direction.
func (k *link) slow(d time.Duration) { k.change(func() { k.delay = d }) }

// reset closes all connections.
func (k *link) reset() {
	k.change(func() {
		for _, c := range k.conns {
			c.Close()
		}
	})
}

// awaitHanging waits until clients wait in vain on n connections.
func (k *link) awaitHanging(t *testing.T, n int) {
	t.Helper()
	eventually(t, fmt.Sprint(n, " connections hang"), func() (done bool) {
		k.change(func() { done = k.hanging >= n })
		return done
	})
}
