package storetest

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/contrib/redisfence"
)

var sell = redisfence.NewScript(1, `return redis.call('DECRBY', KEYS[1], ARGV[1])`)

// resender is a client that loses the reply to each script that has run, calls between, and sends
// the script again.
type resender struct {
	redis.Scripter
	between func()
}

func (c resender) Eval(ctx context.Context, script string, keys []string, args ...any) *redis.Cmd {
	return c.twice(func() *redis.Cmd { return c.Scripter.Eval(ctx, script, keys, args...) })
}

func (c resender) EvalSha(ctx context.Context, sha string, keys []string, args ...any) *redis.Cmd {
	return c.twice(func() *redis.Cmd { return c.Scripter.EvalSha(ctx, sha, keys, args...) })
}

func (c resender) twice(send func() *redis.Cmd) *redis.Cmd {
	if first := send(); redis.HasErrorPrefix(first.Err(), "NOSCRIPT") || redis.HasErrorPrefix(first.Err(), "NOPERM") {
		return first
	}
	c.between()
	return send()
}

// recorder is a client that can send its last script again, as a slow network delivers a copy.
type recorder struct {
	redis.Scripter
	again func() error
}

func (c *recorder) Eval(ctx context.Context, script string, keys []string, args ...any) *redis.Cmd {
	c.again = func() error { return c.Scripter.Eval(ctx, script, keys, args...).Err() }
	return c.Scripter.Eval(ctx, script, keys, args...)
}

func TestRedisResendReturnsTheFirstResult(t *testing.T) {
	c, ctx := dial(t), t.Context()
	r := redisfence.New(resender{c, func() {}})
	for i, result := range []string{
		`9007199254740991`, `-3.7`, `''`, `'\0\255 s3:{}'`, `true`, `false`, `nil`, `{}`, `{1, {'a', {}, false}, 'b'}`, `{1, nil, 3}`,
		`redis.status_reply('FINE')`, `redis.error_reply('SOLDOUT of all')`, `{err = 'TRYAGAIN later'}`, `string.rep('x', 100000)`,
		`cjson.decode('[1,null,3]')`, `{[3] = 'c', [2] = 'b', [1] = 'a'}`, `{'a', [3] = 'c', [2] = {'b', k = 1}, [1.5] = 'x', ['2'] = 'y'}`,
		`{'k', 'n1:', 'ab', 'cd', 1e15, '}'}`,
	} {
		want, wantErr := c.Eval(ctx, "return "+result, nil).Result()
		got, err := r.Run(ctx, redisfence.NewScript(1, `redis.call('INCR', KEYS[1]) return `+result), 5, []string{"runs"})
		if !reflect.DeepEqual(got, want) || fmt.Sprint(err) != fmt.Sprint(wantErr) {
			t.Errorf("%s: %.80v, %v; want %.80v, %v", result, got, err, want, wantErr)
		}
		wantValue(t, c, "runs", i+1)
	}
}

// Redis serves nobody else while it builds a receipt. Formatting a list's indexes would take it
// longer than all the rest, so the receipt must not have them.
func TestRedisReceiptOfAListHasOnlyItsElements(t *testing.T) {
	const elements, encodedElement, header = 1000, "s1:x", 100
	c := dial(t)
	list := redisfence.NewScript(1, `local list = {} for i = 1, tonumber(ARGV[1]) do list[i] = 'x' end return list`)
	_, err := redisfence.New(c).Run(t.Context(), list, 5, []string{"a"}, elements)
	must(t, err)
	for field, value := range c.HGetAll(t.Context(), redisfence.FenceKey("a")).Val() {
		if want := header + elements*len(encodedElement); len(value) > want {
			t.Errorf("%s has %d bytes, want at most %d", field, len(value), want)
		}
	}
}

func TestRedisResendAfterOtherCallsChangesNothing(t *testing.T) {
	c, ctx := dial(t), t.Context()
	r := redisfence.New(c)
	must(t, r.Set(ctx, "stock", 5, 1000))
	left, err := redisfence.New(resender{c, func() {
		for i := range distlock.Fence(100) { // of the same holder, and then of a newer one
			_, err := r.Run(ctx, sell, 5+i/50, []string{"stock"}, 1)
			must(t, err)
		}
	}}).Run(ctx, sell, 5, []string{"stock"}, 1)
	if left != int64(999) {
		t.Errorf("the resend returns %v, %v; want 999", left, err)
	}
	wantValue(t, c, "stock", 899)

	must(t, redisfence.New(resender{c, func() { must(t, r.Set(ctx, "stock", 6, "second")) }}).Set(ctx, "stock", 6, "first"))
	wantValue(t, c, "stock", "second")
}

func TestRedisResendOfAFailedScriptChangesNothing(t *testing.T) {
	c := dial(t)
	fails := redisfence.NewScript(1, `redis.call('INCR', KEYS[1]) return nil + 1`)
	_, err := redisfence.New(resender{c, func() {}}).Run(t.Context(), fails, 5, []string{"runs"})
	if err == nil || errors.Is(err, distlock.ErrStaleFence) || !strings.Contains(err.Error(), "failed") {
		t.Errorf("got %v, want an error that says that the script has failed", err)
	}
	wantValue(t, c, "runs", 1)
}

// A copy arrives after its call has returned, and after the next call.
func TestRedisLateCopyChangesNothing(t *testing.T) {
	c := dial(t)
	slow := &recorder{Scripter: c}
	for i, r := range []*redisfence.Redis{redisfence.New(slow), redisfence.New(c)} {
		_, err := r.Run(t.Context(), sell, 5, []string{"stock"}, 1)
		must(t, err)
		slow.again()
		wantValue(t, c, "stock", -1-i)
	}
}

func TestRedisReceiptsAreBounded(t *testing.T) {
	c, ctx := dial(t), t.Context()
	r := redisfence.New(c)
	wantReceipts := func(want int64) {
		t.Helper()
		hash := redisfence.FenceKey("a")
		if fields, times := c.HLen(ctx, hash).Val()-1, c.ZCard(ctx, hash+":used").Val()-1; fields != want || times != want {
			t.Fatalf("%d receipts with %d times, want %d", fields, times, want)
		}
	}
	for range 50 {
		wantSet(t, redisfence.New(c), "a", 5, nil)
	}
	wantReceipts(1)
	var overlap func(calls int)
	overlap = func(calls int) {
		if calls > 0 {
			wantSet(t, redisfence.New(resender{c, func() { overlap(calls - 1) }}), "a", 5, nil)
		}
	}
	overlap(20)
	age(t, c, "a", 9*time.Minute)
	wantSet(t, r, "a", 5, nil)
	wantReceipts(20)
	age(t, c, "a", 2*time.Minute)
	for range 3 {
		wantSet(t, r, "a", 5, nil)
	}
	wantReceipts(1)
	wantSet(t, r, "a", 4, distlock.ErrStaleFence)
}

// Machines that are cloned from one memory snapshot use the same receipts. A call must not take
// the receipt of the other machine for its own.
func TestRedisCallOfACloneIsNoResend(t *testing.T) {
	c, ctx := dial(t), t.Context()
	r := redisfence.New(c)
	must(t, r.Set(ctx, "a", 5, "first"))
	for field, receipt := range c.HGetAll(ctx, redisfence.FenceKey("a")).Val() {
		var number int
		var nonce, result string
		if n, _ := fmt.Sscan(receipt, &number, &nonce, &result); n == 3 { // the clone makes the next call
			must(t, c.HSet(ctx, redisfence.FenceKey("a"), field, fmt.Sprint(number+1, " ", nonce, " ", result)).Err())
		}
	}
	if err := r.Set(ctx, "a", 5, "second"); err == nil || !strings.Contains(err.Error(), "clone") {
		t.Errorf("got %v, want an error that names the cause", err)
	}
	wantValue(t, c, "a", "first")
	must(t, r.Set(ctx, "a", 5, "third"))
	wantValue(t, c, "a", "third")
}
