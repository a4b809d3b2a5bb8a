//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/godistlock/distlock"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

// The attempts overlap, so one that is stuck on the dead server does not delay the next. The result
// then depends on neither the timeout nor the order in which a client tries the servers.
const (
	attemptInterval = 10 * time.Millisecond
	attemptTimeout  = 250 * time.Millisecond
)

// survivor is the client in the failover part. It never releases a lock, because its cluster only
// lasts for one measurement.
type survivor struct {
	acquire func(ctx context.Context, key string) error
	leader  func(ctx context.Context) (addr string, err error)
}

type survivorRequest int

const (
	findLeader survivorRequest = iota
	acquireAnyKey
)

type survivorReply struct {
	Leader  int       // for findLeader: the index of the server
	Granted time.Time // for acquireAnyKey
}

// serveSurvivor is serveLoad for the failover part.
func serveSurvivor(connect func(ctx context.Context, addrs []string) (survivor, error)) func([]string) error {
	return func(addrs []string) error {
		ctx := context.Background()
		s, err := connect(ctx, addrs)
		if err != nil {
			return err
		}
		if err := s.acquire(ctx, newKey()); err != nil {
			return err
		}
		return answer(func(r survivorRequest) (survivorReply, error) {
			if r == acquireAnyKey {
				return survivorReply{Granted: s.firstGrant(ctx)}, nil
			}
			addr, err := s.leader(ctx)
			leader := slices.Index(addrs, addr)
			if err == nil && leader < 0 {
				err = fmt.Errorf("the leader %q is none of %v", addr, addrs)
			}
			return survivorReply{Leader: leader}, err
		})
	}
}

// firstGrant makes attempts until one succeeds, and returns the time of that grant.
func (s survivor) firstGrant(ctx context.Context) time.Time {
	var attempts sync.WaitGroup
	defer attempts.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	granted := make(chan time.Time, 1)
	ticks := time.Tick(attemptInterval)
	for {
		attempts.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
			defer cancel()
			if s.acquire(ctx, newKey()) == nil {
				select {
				case granted <- time.Now():
				default: // another attempt was faster
				}
			}
		})
		select {
		case at := <-granted:
			return at
		case <-ticks:
		}
	}
}

func distlockSurvivor(ctx context.Context, addrs []string) (survivor, error) {
	cluster, err := join(ctx, distlock.Config{Bind: callerAddress, NoVote: true, Peers: addrs})
	if err != nil {
		return survivor{}, err
	}
	for !(caller{}).hasAllRoles(cluster.Status()) { // a failover needs all three voters
		pause(ctx, 20*time.Millisecond)
	}
	return survivor{
		acquire: func(ctx context.Context, key string) error {
			_, err := cluster.Lock(ctx, key)
			return err
		},
		leader: func(context.Context) (string, error) {
			status := cluster.Status()
			for _, m := range status.Members {
				if m.Name == status.Leader {
					return m.Addr, nil
				}
			}
			return "", errors.New("the cluster has no leader")
		},
	}, nil
}

// etcdSurvivor creates its lease before the fault, as the library does with its session. One lease
// is enough, because each attempt has its own key.
func etcdSurvivor(ctx context.Context, addrs []string) (survivor, error) {
	awaitLeader := func(ctx context.Context) (string, error) {
		c, err := dialEtcdLeader(ctx, addrs)
		if err != nil {
			return "", err
		}
		defer c.Close()
		return c.Endpoints()[0], nil
	}
	// Wait for the servers to start, so that the client connects to all of them without a backoff.
	if _, err := awaitLeader(ctx); err != nil {
		return survivor{}, err
	}
	c, err := clientv3.New(clientv3.Config{Endpoints: addrs})
	if err != nil {
		return survivor{}, err
	}
	session, err := concurrency.NewSession(c)
	return survivor{
		acquire: func(ctx context.Context, key string) error { return concurrency.NewMutex(session, key).Lock(ctx) },
		leader:  awaitLeader,
	}, err
}
