package storetest

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/contrib/redisfence"
)

// age moves the last use of all fences in key's slot back by d. A test cannot set Redis's clock.
func age(t *testing.T, c *redis.Client, key string, d time.Duration) {
	t.Helper()
	used := redisfence.FenceKey(key) + ":used"
	for _, field := range c.ZRange(t.Context(), used, 0, -1).Val() {
		if err := c.ZIncrBy(t.Context(), used, -float64(d.Milliseconds()), field).Err(); err != nil {
			t.Fatal(err)
		}
	}
}

func wantSet(t *testing.T, r *redisfence.Redis, key string, fence distlock.Fence, want error) {
	t.Helper()
	if err := r.Set(t.Context(), key, fence, "x"); !errors.Is(err, want) {
		t.Fatalf("Set of %q with fence %d: %v, want %v", key, fence, err, want)
	}
}

func TestRedisRemovesOldFencesAndStillRejectsLateWrites(t *testing.T) {
	c, ctx := dial(t), t.Context()
	r := redisfence.New(c, redisfence.Retention(24*time.Hour))
	const base, keys = 1695400835142333, 50
	key := func(i distlock.Fence) string { return fmt.Sprint("{a}", i) }
	for i := range distlock.Fence(keys) { // falling fences: the floor must not fall with them
		wantSet(t, r, key(i), base-i, nil)
		c.Del(ctx, key(i))
	}
	age(t, c, "a", 25*time.Hour)
	for range keys / 2 {
		wantSet(t, r, "a", base+1, nil)
	}
	entries := int64(0)
	for _, name := range c.Keys(ctx, "*fence*").Val() {
		entries += max(1, c.HLen(ctx, name).Val(), c.ZCard(ctx, name).Val())
		if ttl := c.TTL(ctx, name).Val(); ttl != -1 {
			t.Errorf("%q has TTL %v, so a volatile-* policy can evict it", name, ttl)
		}
	}
	if entries != 5 {
		t.Errorf("%d entries remain, want the floor, one fence, one receipt and their last uses", entries)
	}
	for i := range distlock.Fence(keys) {
		wantSet(t, r, key(i), base-i-1, distlock.ErrStaleFence)
		if got, err := r.Raise(ctx, key(i), base-i-1); got != base {
			t.Fatalf("Raise of %q: %d, %v; want the floor", key(i), got, err)
		}
	}
	wantSet(t, r, key(0), base, nil)
}

func TestRedisFloorAdmitsLivingHolders(t *testing.T) {
	c := dial(t)
	r := redisfence.New(c, redisfence.Retention(24*time.Hour))
	wantSet(t, r, "{a}leader", 5, nil)
	wantSet(t, r, "{a}idle", 10, nil)
	for range 3 { // each write renews the fence, even after the floor has passed it
		age(t, c, "a", 23*time.Hour)
		wantSet(t, r, "{a}other", 21, nil)
		wantSet(t, r, "{a}leader", 5, nil)
	}
	wantSet(t, r, "{a}new", 9, distlock.ErrStaleFence)
	wantSet(t, r, "{a}new", 20, nil)
	wantSet(t, r, "floor", 30, nil) // a key with this name does not set the floor
	wantSet(t, r, "{floor}new", 1, nil)
}

// Only a fence of the key itself shows that another holder has written.
func TestRedisSaysWhetherTheFloorRejects(t *testing.T) {
	c := dial(t)
	r := redisfence.New(c, redisfence.Retention(time.Hour))
	wantSet(t, r, "{a}idle", 10, nil)
	age(t, c, "a", 2*time.Hour)
	wantSet(t, r, "{a}used", 11, nil)
	for key, want := range map[string]string{"{a}new": "below 10, the floor of its slot", "{a}used": "below 11, the key's fence"} {
		if err := r.Set(t.Context(), key, 9, "x"); err == nil || !strings.HasSuffix(err.Error(), want) {
			t.Errorf("Set of %q: %v, want %q", key, err, want)
		}
	}
}

func TestRedisRetentionDecidesWhenTheFloorRises(t *testing.T) {
	for d, want := range map[time.Duration]error{
		0: nil, time.Hour: distlock.ErrStaleFence, 3 * time.Hour: nil,
	} {
		c := dial(t)
		r := redisfence.New(c, redisfence.Retention(d))
		wantSet(t, r, "{a}idle", 10, nil)
		age(t, c, "a", 2*time.Hour)
		wantSet(t, r, "{a}other", 11, nil)
		wantSet(t, r, "{a}new", 9, want)
	}
}
