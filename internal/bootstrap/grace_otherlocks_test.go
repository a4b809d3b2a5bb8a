package bootstrap

import (
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

func TestOtherClustersKeepsTheLatestExpiry(t *testing.T) {
	var o otherClusters
	now, own := time.Now(), wire.UUID{1}
	in := func(d time.Duration, cluster, instance byte) OtherLocks {
		return OtherLocks{Cluster: wire.UUID{cluster}, Until: now.Add(d), Instance: wire.UUID{instance}}
	}
	but := func() OtherLocks { return GraceReply{Held: o.except(own, now)}.last() }
	o.note(in(9*time.Second, 1, 1), now)
	if l := but(); l != (OtherLocks{}) {
		t.Errorf("got a record of this process's own cluster: %+v", l)
	}
	o.note(in(5*time.Second, 2, 2), now)
	o.note(in(4*time.Second, 2, 2), now)
	o.note(in(3*time.Second, 2, 3), now)
	if l := but(); l != in(5*time.Second, 2, 2) {
		t.Errorf("got %+v, want the record that expires last", l)
	}
	if o.dropOf(wire.UUID{2}, wire.UUID{2}) || !o.dropOf(wire.UUID{2}, wire.UUID{}) || o.dropOf(wire.UUID{2}, wire.UUID{}) {
		t.Error("dropOf must remove a record exactly once, and only after the process gave up its locks")
	}
	if l := but(); l != in(3*time.Second, 2, 3) {
		t.Errorf("got %+v, want the record of the remaining process", l)
	}
	for i := range 2 * maxOtherLocks {
		o.note(OtherLocks{Cluster: wire.UUID{4}, Until: now.Add(time.Duration(i) * time.Minute), Instance: wire.NewUUID()}, now)
	}
	if len(o.latest) > maxOtherLocks+1 {
		t.Errorf("%d records are kept, which exceeds the limit", len(o.latest))
	}
	if held := o.except(own, now); len(held) != 1 || !held[0].Instance.IsZero() {
		t.Errorf("got %d records, want one record without an instance", len(held))
	}
	if l := but(); !l.Until.Equal(now.Add((2*maxOtherLocks - 1) * time.Minute)) {
		t.Errorf("the full map lost the latest expiry: got %+v", l)
	}
	later := now.Add(10 * time.Second)
	o = otherClusters{}
	o.note(in(5*time.Second, 2, 2), now)
	o.note(in(11*time.Second, 3, 3), later)
	if len(o.latest) != 1 {
		t.Errorf("an expired record was kept: %v", o.latest)
	}
}
