package witness

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

func namedLock(key string, left, cooldown time.Duration) NamedLock {
	return NamedLock{Restored: wire.Restored{Keys: []string{key}, Fence: 7, Check: wire.UUID{7}, Left: left.Milliseconds(), Cooldown: cooldown.Milliseconds()}}
}

func TestLocksThatDoNotFitRaiseTheBound(t *testing.T) {
	var d Detached
	if d.Add(namedLock(strings.Repeat("k", wire.MaxKey), 3*time.Hour, 0)); d.Unnamed != (wire.Bound{}) {
		t.Errorf("the first lock has raised the bound to %v", d.Unnamed)
	}
	if d.Add(namedLock(strings.Repeat("j", wire.MaxKey), time.Hour, time.Hour)) {
		t.Error("two of the longest keys were named")
	}
	for i := 0; d.Add(namedLock(fmt.Sprint(i), time.Second, 0)); i++ {
		continue
	}
	if want := (wire.Bound{Short: 60_000, Long: 7_200_000}); d.Unnamed != want || len(d.Named) < 2 || len(d.stored().Named) > MaxNamed {
		t.Errorf("got the bound %v and %d named locks, want %v and more than one", d.Unnamed, len(d.Named), want)
	}
}

func TestInheritDeductsTheTimeForWhichNothingHasRun(t *testing.T) {
	until := time.Unix(1767323000, 0)
	d := Detached{
		Until: until, Named: []NamedLock{namedLock("k", 2*time.Minute, time.Minute)},
		Unnamed: wire.Bound{Short: 60_000}, Earlier: wire.Bound{Long: 200_000, Age: 20_000},
	}
	cooling := namedLock("k", 30*time.Second, 0)
	cooling.Check = wire.NoHandle
	for after, want := range map[time.Duration]struct {
		locks []NamedLock
		bound wire.Bound
	}{
		-time.Hour:                     {d.Named, wire.Bound{Short: 60_000, Long: 180_000}},
		maxClockSkew:                   {d.Named, wire.Bound{Short: 60_000, Long: 180_000}},
		maxClockSkew + time.Minute:     {[]NamedLock{namedLock("k", time.Minute, time.Minute)}, wire.Bound{Long: 200_000, Age: 80_000}},
		maxClockSkew + 150*time.Second: {[]NamedLock{cooling}, wire.Bound{Long: 200_000, Age: 170_000}},
		maxClockSkew + 3*time.Minute:   {nil, wire.Bound{}},
	} {
		got := d.Inherit(until.Add(after))
		if !reflect.DeepEqual(WithoutMargins(got.Named), WithoutMargins(want.locks)) || got.Earlier != want.bound {
			t.Errorf("Inherit after %s = %+v, want %v", after, got, want)
		}
	}
}

func TestTheMarginForClockSkewIsOnlyAddedOnce(t *testing.T) {
	const duration, idle = 5 * time.Minute, 10 * time.Second
	began := time.Unix(1767323000, 0)
	d := Detached{Until: began, Named: []NamedLock{namedLock("k", duration, 0)}, Unnamed: wire.Bound{Long: duration.Milliseconds()}}
	for now := began.Add(idle); now.Sub(began) <= duration+maxClockSkew; now = now.Add(idle) {
		d = d.Inherit(now)
		d.Until = now
		if want := now.Sub(began) < duration+maxClockSkew; len(d.Named) > 0 != want || d.Earlier.Left() > 0 != want {
			t.Fatalf("after %s: got %+v, want the lock and the bound to remain: %t", now.Sub(began), d, want)
		}
	}
}

func TestDetachedLocksSurviveEncoding(t *testing.T) {
	r := example()
	r.Detached = Detached{
		Cluster: wire.UUID{1}, Until: time.Unix(1767323000, 0), Named: []NamedLock{namedLock("\xff", time.Hour, time.Second)},
		Unnamed: wire.Bound{Short: 1, Long: 2}, Earlier: wire.Bound{Short: 3, Age: 1}, EarlierMargin: time.Minute,
	}
	r.Detached.Named[0].Margin = time.Second
	data, err := r.Encode()
	if err != nil {
		t.Fatal(err)
	}
	if got, err := Decode(data); err != nil || !reflect.DeepEqual(got.Detached, r.Detached) {
		t.Errorf("Decode(%s) = %+v, %v, want %+v", data, got.Detached, err, r.Detached)
	}
	if _, err := Decode([]byte(strings.Replace(string(data), `"named":"`, `"named":"AAAA`, 1))); err == nil {
		t.Error("a record with an invalid list of locks was accepted")
	}
}
