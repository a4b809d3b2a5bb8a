package storetest

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/contrib/redisfence"
	"github.com/godistlock/distlock/contrib/s3fence"
)

// register is one guarded value, as one client sees it.
type register struct {
	read  func(context.Context, distlock.Fence) (string, error) // shows the fence first
	write func(context.Context, distlock.Fence, string) error
}

// pauser pauses the old holder before a request or after a random byte of a request.
type pauser struct {
	random *rand.Rand
	armed  chan pause // holds the pause until it begins
}

type pause struct {
	skip   int     // requests that are sent before the pause
	share  float64 // the part of the next request that is sent before the pause
	during func()
}

func newPauser(t *testing.T) *pauser { return &pauser{pauseRand(t), make(chan pause, 1)} }

// dial returns a connection that p can pause.
func (p *pauser) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, addr)
	return pausedConn{conn, p.armed}, err
}

// pausedConn relies on clients that send each small request with one Write.
type pausedConn struct {
	net.Conn
	armed chan pause
}

func (c pausedConn) Write(request []byte) (int, error) {
	if len(c.armed) == 0 {
		return c.Conn.Write(request)
	}
	p := <-c.armed
	if p.skip > 0 {
		p.skip--
		c.armed <- p
		return c.Conn.Write(request)
	}
	n, err := c.Conn.Write(request[:int(p.share*float64(len(request)))])
	if err != nil {
		return n, err
	}
	p.during()
	rest, err := c.Conn.Write(request[n:])
	return n + rest, err
}

// prove pauses the old holder each round: in its read, in its write, or in a second write. The
// newer holder runs inside the pause, so it times out if the old holder blocks it. The function
// stored returns the value without showing a fence.
func (p *pauser) prove(t *testing.T, rounds int, old, newer register, stored func() string) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for round := range rounds {
		fence, name := distlock.Fence(1795400835142333+2*round), strconv.Itoa(round)
		newerWrites, left := p.random.IntN(2) == 0, make(chan string, 1)
		overtake := func() {
			value, err := newer.read(ctx, fence+1)
			if err == nil && newerWrites {
				value = "newer " + name
				err = newer.write(ctx, fence+1, value)
			}
			if err != nil {
				t.Errorf("the newer holder: %v", err)
			}
			left <- value
		}
		// A third of the pauses come before the first byte of a request.
		at := pause{p.random.IntN(3), max(0, 1.5*p.random.Float64()-0.5), overtake}
		p.armed <- at
		_, err := old.read(ctx, fence)
		if err == nil {
			err = old.write(ctx, fence, "old "+name)
		}
		if len(p.armed) > 0 { // the pause comes after the write
			if err != nil {
				t.Fatalf("round %d, before the pause: %v", round, err)
			}
			err = old.write(ctx, fence, "again "+name)
		}
		if !errors.Is(err, distlock.ErrStaleFence) {
			t.Fatalf("round %d, pause %+v: got %v, want ErrStaleFence", round, at, err)
		}
		if got, want := stored(), <-left; got != want || t.Failed() {
			t.Fatalf("round %d, pause %+v: stored %q, want %q", round, at, got, want)
		}
	}
}

// In a quarter of the pauses the newer holder's fence also expires.
func TestRedisRejectsAPausedHolder(t *testing.T) {
	c, p := dial(t), newPauser(t)
	paused := redis.NewClient(&redis.Options{Addr: c.Options().Addr, MaxRetries: -1, Dialer: p.dial})
	defer paused.Close()
	get := redisfence.NewScript(1, `return redis.call('GET', KEYS[1]) or ''`)
	of := func(r *redisfence.Redis) register {
		return register{
			read: func(ctx context.Context, fence distlock.Fence) (string, error) {
				reply, err := r.Run(ctx, get, fence, []string{"n"})
				value, _ := reply.(string)
				return value, err
			},
			write: func(ctx context.Context, fence distlock.Fence, value string) error {
				return r.Set(ctx, "n", fence, value)
			},
		}
	}
	r := redisfence.New(c, redisfence.Retention(24*time.Hour))
	newer := of(r)
	newer.read = func(ctx context.Context, fence distlock.Fence) (string, error) {
		value, err := of(r).read(ctx, fence)
		if err == nil && p.random.IntN(2) == 0 {
			age(t, c, "n", 25*time.Hour)
			err = r.Set(ctx, "{n}:other", fence, "x")
		}
		return value, err
	}
	stored := func() string { return c.Get(t.Context(), "n").Val() }
	rounds := 1000
	if os.Getenv("DISTLOCK_TEST_REDIS") == "" {
		rounds = 200 // Lua is slow in miniredis
	}
	p.prove(t, rounds, of(redisfence.New(paused)), newer, stored)
}

func TestS3RejectsAPausedHolder(t *testing.T) {
	b, p := newBucket(t), newPauser(t)
	paused := &bucket{url: b.url, client: &http.Client{Transport: &http.Transport{DialContext: p.dial}}}
	defer paused.client.CloseIdleConnections()
	of := func(b *bucket) register {
		return register{
			read: func(ctx context.Context, fence distlock.Fence) (value string, err error) {
				err = s3fence.Update(ctx, b, "n", fence, func(old []byte) ([]byte, error) {
					value = string(old)
					return old, nil
				})
				return value, err
			},
			write: func(ctx context.Context, fence distlock.Fence, value string) error {
				return s3fence.Put(ctx, b, "n", fence, []byte(value))
			},
		}
	}
	rounds := 1000
	if os.Getenv("DISTLOCK_TEST_S3") != "" { // a real server is slower
		rounds = 200
	}
	for range 2 { // a pause in the test of the preconditions would come after the write
		must(t, s3fence.Put(t.Context(), paused, "n", 1, nil))
	}
	old := of(paused) // its Put reads the object anyway
	old.read = func(context.Context, distlock.Fence) (string, error) { return "", nil }
	p.prove(t, rounds, old, of(b), func() string {
		content, _, err := s3fence.Get(t.Context(), b, "n")
		if err != nil {
			t.Error(err)
		}
		return string(content)
	})
}

// pauseRand returns the source of the random pauses. DISTLOCK_SEED repeats a run.
func pauseRand(t *testing.T) *rand.Rand {
	t.Helper()
	seed, err := strconv.ParseUint(os.Getenv("DISTLOCK_SEED"), 10, 64)
	if err != nil {
		seed = rand.Uint64()
	}
	t.Logf("DISTLOCK_SEED=%d", seed)
	return rand.New(rand.NewPCG(seed, 0))
}
