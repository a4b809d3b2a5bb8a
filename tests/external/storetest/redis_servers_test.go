package storetest

import (
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// await polls until condition returns no error. Redis has no event for a start or for gossip.
func await(t *testing.T, condition func() error) {
	t.Helper()
	for end := time.Now().Add(30 * time.Second); ; time.Sleep(10 * time.Millisecond) {
		if err := condition(); err == nil || time.Now().After(end) {
			must(t, err)
			return
		}
	}
}

// freePort returns a free port below the ephemeral ones. The port of its cluster bus is free too.
func freePort(t *testing.T) (port int) {
	t.Helper()
	await(t, func() error {
		port = 10000 + rand.IntN(10000)
		for _, p := range []int{port, port + 10000} {
			l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", p))
			if err != nil {
				return err
			}
			l.Close()
		}
		return nil
	})
	return port
}

// startRedis runs the command in DISTLOCK_TEST_REDIS_SERVER until the test ends.
func startRedis(t *testing.T, options ...string) *redis.Client {
	t.Helper()
	command := strings.Fields(os.Getenv("DISTLOCK_TEST_REDIS_SERVER"))
	if len(command) == 0 {
		if os.Getenv("DISTLOCK_TEST_DATABASES") == "all" {
			t.Fatal("DISTLOCK_TEST_DATABASES=all, and DISTLOCK_TEST_REDIS_SERVER names no command")
		}
		t.Skip("the test starts real servers: run it under .ci/databases redis-server")
	}
	port := strconv.Itoa(freePort(t))
	own := []string{"--bind", "127.0.0.1", "--port", port, "--dir", t.TempDir(), "--save", ""}
	server := exec.CommandContext(t.Context(), command[0], slices.Concat(command[1:], own, options)...)
	must(t, server.Start())
	t.Cleanup(func() { server.Wait() })
	addr := "127.0.0.1:" + port
	await(t, func() error {
		conn, err := net.Dial("tcp", addr)
		if err == nil {
			conn.Close()
		}
		return err
	})
	c := redis.NewClient(&redis.Options{Addr: addr})
	t.Cleanup(func() { c.Close() })
	return c
}

// redisCluster is a Redis Cluster of two nodes.
type redisCluster struct {
	*redis.ClusterClient
	nodes [2]*redis.Client
}

func startRedisCluster(t *testing.T) redisCluster {
	t.Helper()
	var c redisCluster
	for i := range c.nodes {
		c.nodes[i] = startRedis(t, "--cluster-enabled", "yes")
		must(t, c.nodes[i].Do(t.Context(), "CLUSTER", "SET-CONFIG-EPOCH", i+1).Err())
		must(t, c.nodes[i].ClusterAddSlotsRange(t.Context(), i*8192, i*8192+8191).Err())
	}
	host, port, _ := net.SplitHostPort(c.nodes[1].Options().Addr)
	must(t, c.nodes[0].ClusterMeet(t.Context(), host, port).Err())
	for _, node := range c.nodes {
		await(t, func() error {
			if info, err := node.ClusterInfo(t.Context()).Result(); !strings.Contains(info, "cluster_state:ok") {
				return fmt.Errorf("%s%v", info, err)
			}
			return nil
		})
	}
	c.ClusterClient = redis.NewClusterClient(&redis.ClusterOptions{
		Addrs: []string{c.nodes[0].Options().Addr}, MinRetryBackoff: -1, MaxRetryBackoff: -1,
	})
	t.Cleanup(func() { c.Close() })
	return c
}

// migrate begins to move the slot of key to the other node. The function move moves one key of the
// slot, and finish moves the others and ends the migration.
func (c redisCluster) migrate(t *testing.T, key string) (move func(key string), finish func()) {
	t.Helper()
	do := func(node *redis.Client, args ...any) any {
		reply, err := node.Do(t.Context(), args...).Result()
		must(t, err)
		return reply
	}
	from, to := c.nodes[0], c.nodes[1]
	if from.Exists(t.Context(), key).Err() != nil { // MOVED
		from, to = to, from
	}
	// A node that has not heard of the last migration takes the slot with an epoch that is too low.
	await(t, func() error {
		epoch := regexp.MustCompile(`cluster_current_epoch:\d+`)
		a, b := epoch.FindString(from.ClusterInfo(t.Context()).Val()), epoch.FindString(to.ClusterInfo(t.Context()).Val())
		if a != b {
			return fmt.Errorf("the nodes have %s and %s", a, b)
		}
		return nil
	})
	slot, toID := do(from, "CLUSTER", "KEYSLOT", key).(int64), do(to, "CLUSTER", "MYID")
	do(to, "CLUSTER", "SETSLOT", slot, "IMPORTING", do(from, "CLUSTER", "MYID"))
	do(from, "CLUSTER", "SETSLOT", slot, "MIGRATING", toID)
	host, port, _ := net.SplitHostPort(to.Options().Addr)
	move = func(key string) { do(from, "MIGRATE", host, port, key, 0, 10000) }
	return move, func() {
		for _, key := range from.ClusterGetKeysInSlot(t.Context(), int(slot), 100).Val() {
			move(key)
		}
		do(to, "CLUSTER", "SETSLOT", slot, "NODE", toID)
		do(from, "CLUSTER", "SETSLOT", slot, "NODE", toID)
	}
}
