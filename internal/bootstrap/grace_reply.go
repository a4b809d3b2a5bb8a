package bootstrap

import (
	"fmt"
	"strings"
	"time"

	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// GraceReply is a founder's reply to wire.CallOtherLocks. It lists the reasons why a new cluster
// must wait. Held and Unanswered are empty if there is no reason.
type GraceReply struct {
	Held       []OtherLocks  // locks of other clusters
	Unanswered []string      // configured addresses that have not answered; at most maxUnanswered
	Waited     time.Duration // time since the founders gathered; at most wire.MaxHeldFor
}

func (a GraceReply) isEmpty() bool { return len(a.Held) == 0 && len(a.Unanswered) == 0 }

// last returns the record that expires last.
func (a GraceReply) last() (last OtherLocks) {
	for _, l := range a.Held {
		if l.Until.After(last.Until) {
			last = l
		}
	}
	return last
}

// Encode encodes the reply. Each expiry is sent as a duration from now, so the clocks of sender and
// receiver need not agree.
func (a GraceReply) Encode(now time.Time) []byte {
	w := wire.NewWriter()
	w.Array(len(a.Held))
	for _, l := range a.Held {
		w.UUID(l.Cluster)
		w.UUID(l.Instance)
		w.String(l.From)
		w.String(l.host)
		w.Uint(uint64(max(l.Until.Sub(now)+time.Millisecond-1, 0).Milliseconds())) // rounded up
	}
	w.Array(len(a.Unanswered))
	for _, addr := range a.Unanswered {
		w.String(addr)
	}
	w.Uint(uint64(a.Waited.Milliseconds()))
	return w.Bytes()
}

// DecodeGraceReply decodes a GraceReply that arrived at now. It limits durations to
// wire.MaxHeldFor.
func DecodeGraceReply(body []byte, now time.Time) (GraceReply, error) {
	r := wire.NewReader(body)
	period := func() time.Duration {
		return time.Duration(min(r.Uint(), uint64(wire.MaxHeldFor.Milliseconds()))) * time.Millisecond
	}
	var a GraceReply
	for range r.Array(maxHeld) {
		a.Held = append(a.Held, OtherLocks{Cluster: r.UUID(), Instance: r.UUID(), From: r.Text(wire.MaxName), host: r.Text(wire.MaxText), Until: now.Add(period())})
	}
	for range r.Array(maxUnanswered) {
		a.Unanswered = append(a.Unanswered, r.Text(wire.MaxText))
	}
	a.Waited = period()
	return a, r.End()
}

// describe explains why the cluster waits, and advises the operator. now is the leader's wall
// clock. left is the remaining wait for addresses that do not answer.
func (a GraceReply) describe(now time.Time, left time.Duration) string {
	at := func(d time.Duration) string { return now.Add(d).Round(time.Second).UTC().Format("15:04:05 UTC") }
	text := raftfsm.GracePeriodText
	if last := a.last(); len(a.Held) > 0 {
		text += fmt.Sprintf(": process %q belongs to an earlier cluster and may hold locks until %s; "+
			"if that cluster still has a leader, this one joins it by itself; otherwise restart the process to end this sooner",
			last.From, at(time.Until(last.Until)))
	} else {
		text += fmt.Sprintf("; the wait ends at %s or earlier; a process that does not answer may hold locks of an earlier cluster: start it, "+
			"correct the Secret if it is rejected, or remove its address from Peers: %s", at(left), strings.Join(a.Unanswered, ", "))
	}
	return strings.ToValidUTF8(text[:min(len(text), wire.MaxReason)], "")
}
