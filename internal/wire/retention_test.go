package wire

import (
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

func describedLock() Restored {
	return Restored{Keys: []string{"k"}, Fence: 7, Check: UUID{7}, Left: 9, Cooldown: 5, Holder: "web-1", Since: 3}
}

// decoderOf hides the type of a decoder's result.
func decoderOf[T any](decode func([]byte) (T, error)) func([]byte) (any, error) {
	return func(body []byte) (any, error) { return decode(body) }
}

func TestMessagesAboutDetachedLocksRoundTrip(t *testing.T) {
	for _, c := range []struct {
		want   interface{ Encode() []byte }
		decode func([]byte) (any, error)
	}{
		{PolicyCall{Wanted: time.Hour}, decoderOf(DecodePolicyCall)},
		{DetachedPolicy{Retention: Refused, WitnessFails: true}, decoderOf(DecodeDetachedPolicy)},
		{RecordCall{Change: JobChanged, Job: "report"}, decoderOf(DecodeRecordCall)},
		{RecordCall{Change: LockExtended, Origin: Origin{1, 2}, Fence: 3, Lasts: time.Hour}, decoderOf(DecodeRecordCall)},
		{RecordReply{Covered: ShortLimit, IsRefused: true, NoRoom: "why", IsPaced: true}, decoderOf(DecodeRecordReply)},
		{LockReport{Locks: []Restored{describedLock(), describedLock()}, Report: 1, HasMore: true}, decoderOf(DecodeLockReport)},
		{LockReport{IsFinal: true}, decoderOf(DecodeLockReport)},
		{LockReportReply{IsComplete: true}, decoderOf(DecodeLockReportReply)},
		{ExtendReply{Code: CodeInvalid, Cooldown: 5}, decoderOf(DecodeExtendReply)},
	} {
		if got, err := c.decode(c.want.Encode()); err != nil || !reflect.DeepEqual(got, c.want) {
			t.Errorf("got %+v, %v, want the %T %+v", got, err, c.want, c.want)
		}
	}
}

func TestMessagesAboutDetachedLocksStayInRange(t *testing.T) {
	const longest = MaxTime * time.Millisecond
	if got, err := DecodePolicyCall(PolicyCall{Wanted: 2 * longest}.Encode()); err != nil || got.Wanted != longest {
		t.Errorf("got %+v, %v, want %v", got, err, longest)
	}
	for sent, want := range map[time.Duration]time.Duration{ShortLimit + 1: ShortLimit + time.Millisecond, 2 * longest: longest} {
		if got, err := DecodeRecordCall(RecordCall{Change: LockAcquired, Lasts: sent}.Encode()); err != nil || got.Lasts != want {
			t.Errorf("a lock of %v: got %+v, %v, want %v", sent, got, err, want)
		}
	}
	got, err := DecodeRecordReply(RecordReply{Covered: time.Hour, NoRoom: strings.Repeat("x", MaxText+1)}.Encode())
	if err != nil || got.Covered != ShortLimit || len(got.NoRoom) != MaxText {
		t.Errorf("got %v, %d bytes and %v, want %v and %d bytes", got.Covered, len(got.NoRoom), err, ShortLimit, MaxText)
	}
}

func TestInvalidMessagesAboutDetachedLocksAreRejected(t *testing.T) {
	reporting := func(count int, change func(*Restored)) []byte {
		l := describedLock()
		change(&l)
		return LockReport{Locks: slices.Repeat([]Restored{l}, count)}.Encode()
	}
	report, record := decoderOf(DecodeLockReport), decoderOf(DecodeRecordCall)
	for name, c := range map[string]struct {
		body   []byte
		decode func([]byte) (any, error)
	}{
		"too many locks":      {reporting(MaxReportedLocks+1, func(*Restored) {}), report},
		"a long name":         {reporting(1, func(l *Restored) { l.Holder = strings.Repeat("n", MaxName+1) }), report},
		"an expired lock":     {reporting(1, func(l *Restored) { l.Left = 0 }), report},
		"no token":            {reporting(1, func(l *Restored) { l.Fence = 0 }), report},
		"no change":           {RecordCall{}.Encode(), record},
		"an unknown change":   {RecordCall{Change: JobChanged + 1}.Encode(), record},
		"a negative duration": {RecordCall{Change: LockAcquired, Lasts: -time.Second}.Encode(), record},
		"a negative wish":     {PolicyCall{Wanted: -time.Second}.Encode(), decoderOf(DecodePolicyCall)},
	} {
		if _, err := c.decode(c.body); !errors.Is(err, ErrMalformed) {
			t.Errorf("%s: got %v, want ErrMalformed", name, err)
		}
	}
}

func TestRemaining(t *testing.T) {
	lock, cooling := describedLock(), describedLock()
	lock.Left = 1
	cooling.Left, cooling.Cooldown, cooling.Check = 5, 0, NoHandle
	for ms, want := range map[time.Duration][]Restored{0: {describedLock()}, 8: {lock}, 9: {cooling}, 14: nil} {
		if got := Remaining([]Restored{describedLock()}, ms*time.Millisecond); !reflect.DeepEqual(got, want) {
			t.Errorf("after %d ms: got %+v, want %+v", ms, got, want)
		}
	}
}
