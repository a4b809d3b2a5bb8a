//go:build linux

package main

import (
	"context"
	"fmt"
	"os"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/server/v3/etcdmain"
)

// etcdSystem returns etcd with its default settings. It logs only errors, because it would
// otherwise spend time on a warning for each slow request.
func etcdSystem(binary, role string) *system {
	server := func(i int, addrs []string, dir string) []string {
		peers := addrs[maxServers:]
		clientURL, peerURL := "http://"+addrs[i], "http://"+peers[i]
		return []string{
			binary, "etcd", "--name", fmt.Sprint(i), "--data-dir", dir, "--log-level", "error",
			"--listen-client-urls", clientURL, "--advertise-client-urls", clientURL,
			"--listen-peer-urls", peerURL, "--initial-advertise-peer-urls", peerURL,
			"--initial-cluster", fmt.Sprintf("0=http://%s,1=http://%s,2=http://%s", peers[0], peers[1], peers[2]),
		}
	}
	return &system{name: "etcd", color: "#555555", servers: serverCount, server: server, load: []string{binary, role}}
}

// serveEtcd runs the main function of the etcd program.
func serveEtcd(args []string) error {
	os.Args = append([]string{"etcd"}, args...)
	etcdmain.Main(os.Args)
	return nil
}

// connectEtcd connects to the leader only, so that no follower has to forward a request.
func connectEtcd(ctx context.Context, addrs []string) (client, error) {
	c, err := dialEtcdLeader(ctx, addrs)
	return func(key string) (mutex, error) {
		// Each caller needs a session, because mutexes of one session do not exclude each other.
		session, err := concurrency.NewSession(c)
		return concurrency.NewMutex(session, key), err
	}, err
}

func etcdHandler(ctx context.Context, addrs []string) (handler, error) {
	sessions, err := etcdSessions(ctx, addrs, maxCallers)
	return func(ctx context.Context, key string, work func()) error {
		session := <-sessions
		defer func() { sessions <- session }()
		return withMutex(ctx, concurrency.NewMutex(session, key), work)
	}, err
}

// etcdSessions returns a pool of sessions, so that no request has to create a lease. One is not
// enough, because its mutexes do not exclude each other.
func etcdSessions(ctx context.Context, addrs []string, n int) (chan *concurrency.Session, error) {
	c, err := dialEtcdLeader(ctx, addrs)
	if err != nil {
		return nil, err
	}
	sessions := make(chan *concurrency.Session, n)
	for range n {
		session, err := concurrency.NewSession(c)
		if err != nil {
			return nil, err
		}
		sessions <- session
	}
	return sessions, nil
}

func dialEtcdLeader(ctx context.Context, addrs []string) (*clientv3.Client, error) {
	for i := 0; ; i++ {
		addr := addrs[i%len(addrs)]
		c, err := clientv3.New(clientv3.Config{Endpoints: []string{addr}})
		if err != nil {
			return nil, err
		}
		if s, err := c.Status(ctx, addr); err == nil && s.Leader == s.Header.MemberId {
			return c, nil
		}
		c.Close()
		pause(ctx, 20*time.Millisecond)
	}
}
