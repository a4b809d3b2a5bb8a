package storetest

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/godistlock/distlock/contrib/redisfence"
)

// BenchmarkRedisInputs runs the same script with and without the guard, on small and large inputs.
// Redis runs one script at a time, so its CPU time is what all its other clients wait for.
func BenchmarkRedisInputs(b *testing.B) {
	const (
		setAll   = `for _, key in ipairs(KEYS) do redis.call('SET', key, ARGV[1]) end return 1`
		readList = `return redis.call('LRANGE', KEYS[1], 0, ARGV[1] - 1)`
	)
	c := dial(b)
	guard := redisfence.New(c)
	for i := range 1000 {
		if err := c.RPush(b.Context(), "list-0", fmt.Sprint("order-", i)).Err(); err != nil {
			b.Fatal(err)
		}
	}
	for _, input := range []struct {
		name, body string
		keys       []string
		argument   any
	}{
		{"small", setAll, numbered("key-", 1), "value"},
		{"value=1MiB", setAll, numbered("key-", 1), strings.Repeat("x", 1<<20)},
		{"keys=64", setAll, numbered("key-", 64), "value"},
		{"keys=1000", setAll, numbered("key-", 1000), "value"},
		{"results=1000", readList, numbered("list-", 1), 1000},
	} {
		plain, fenced := redis.NewScript(input.body), redisfence.NewScript(len(input.keys), input.body)
		b.Run(input.name+"/plain", func(b *testing.B) {
			measureRedis(b, c, func() error { return plain.Run(b.Context(), c, input.keys, input.argument).Err() })
		})
		b.Run(input.name+"/fenced", func(b *testing.B) {
			measureRedis(b, c, func() error {
				_, err := guard.Run(b.Context(), fenced, 1795400835142333, input.keys, input.argument)
				return err
			})
		})
	}
}

func numbered(prefix string, n int) (keys []string) {
	for i := range n {
		keys = append(keys, prefix+strconv.Itoa(i))
	}
	return keys
}

// measureRedis times call, and reports how much CPU time it takes in the server.
func measureRedis(b *testing.B, c *redis.Client, call func() error) {
	b.ReportAllocs()
	before := serverCPUSeconds(b, c)
	for b.Loop() {
		if err := call(); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric((serverCPUSeconds(b, c)-before)*1e6/float64(b.N), "server-µs/op")
}

func serverCPUSeconds(b *testing.B, c *redis.Client) (total float64) {
	info := c.InfoMap(b.Context(), "cpu")
	for _, field := range []string{"used_cpu_user", "used_cpu_sys"} {
		seconds, err := strconv.ParseFloat(info.Item("CPU", field), 64)
		if err != nil {
			b.Skipf("the server does not report %s; use .ci/databases redis", field)
		}
		total += seconds
	}
	return total
}
