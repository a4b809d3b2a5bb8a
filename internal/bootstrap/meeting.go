package bootstrap

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/bootstrap/advice"
	"github.com/godistlock/distlock/internal/bootstrap/rules"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/transport/rpc"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// A partition or a wrong list can leave one service with two clusters: split brain. To heal it, the
// two leaders exchange summaries of their clusters in a meeting, and the loser ends its own.
//
// This file brings the leaders of two clusters together. rules/meeting.go says which cluster ends.

var errNoCluster = errors.New("no leader of another open cluster answers")

// summarize describes the cluster of term to other. The barrier proves that this process leads.
func (gr *Grace) summarize(ctx context.Context, term *leader.Term, other rules.Summary) (rules.Summary, error) {
	if err := term.Barrier(ctx); err != nil {
		return rules.Summary{}, err
	}
	v := term.View()
	if !v.Open() || v.Dissolved() {
		return rules.Summary{}, errNoCluster
	}
	own := rules.Summary{
		Cluster: v.Cluster(), Granted: v.Counters().Grants > 0, Predecessors: v.Predecessors(), Durable: v.Durable(),
		Bootstrapped: v.Bootstrapped(), LastFence: v.Counters().LastFence,
		Leader: gr.identity.ServerID(), Peer: wire.Peer{Name: gr.cfg.Name, Addr: gr.cfg.Addr},
		Leased:   v.Witnessed() && gr.witness.Lease.Left(v.Cluster()) > 0,
		Lone:     gr.cfg.Alone && gr.peers.Gossip.Size() == 1,
		Evidence: gr.foreignPeers.evidenceFor(other.Cluster),
	}
	listing, _ := gr.peers.Listing()
	if slices.Contains(listing.Addrs, other.Addr) { // even if no probe gets there
		own.Evidence = max(own.Evidence, rules.NewlyListed)
	}
	return own, nil
}

// tryMeetOneOf begins to meet the cluster at a random one of addrs, unless a meeting is in
// progress.
func (gr *Grace) tryMeetOneOf(ctx context.Context, term *leader.Term, addrs []string) (begun bool) {
	if len(addrs) == 0 {
		return false
	}
	if !gr.meeting.CompareAndSwap(false, true) {
		return false
	}
	addr := addrs[rand.IntN(len(addrs))]
	return gr.host.Go(func() { // ends with the timeouts of the calls
		defer gr.meeting.Store(false)
		if err := gr.meet(ctx, term, addr); err != nil {
			gr.cfg.Logger.Debug("another cluster was not met; the leader will retry", "addr", addr, "error", err)
		}
	})
}

// meet exchanges summaries with the leader of the process at addr, and acts on the result.
func (gr *Grace) meet(ctx context.Context, term *leader.Term, addr string) error {
	const calls = 3 // to that process, to its leader, and the meeting
	ctx, cancel := context.WithTimeout(ctx, calls*(base.CallTimeout+gr.peers.Backoff()))
	defer cancel()
	conn, other, err := gr.prober.connectToOtherLeader(ctx, addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	own, err := gr.summarize(ctx, term, other)
	if err != nil {
		return err
	}
	if !other.CannotEnd {
		body, err := conn.Call(ctx, wire.CallMeet, encodeSummary(own))
		if err != nil {
			return err
		}
		other, err = decodeSummary(body)
		if err != nil {
			return err
		}
	}
	return gr.endOrOvertake(ctx, term, own, other)
}

// AnswerMeeting answers wire.CallMeet.
func (gr *Grace) AnswerMeeting(ctx context.Context, term *leader.Term, body []byte) ([]byte, error) {
	other, err := decodeSummary(body)
	if err != nil {
		return nil, err
	}
	own, err := gr.summarize(ctx, term, other)
	if err != nil {
		return nil, err
	}
	return encodeSummary(own), gr.endOrOvertake(ctx, term, own, other)
}

// endOrOvertake commits the end of the own cluster if it loses; its members then give it up
// (giveup.EndCommitted). The winner raises its fences above those of the loser.
func (gr *Grace) endOrOvertake(ctx context.Context, term *leader.Term, own, other rules.Summary) error {
	if own.Cluster == other.Cluster {
		return errNoCluster
	}
	wins := other.EndsFor(own)
	bothStay := !wins && !own.EndsFor(other)
	if bothStay {
		if gr.meetingLog.Due(time.Now(), "apart from "+other.Cluster.String()) {
			gr.cfg.Logger.Warn("two clusters with one Group stay apart: they do not list each other; "+
				"if they are separate services, give them different Groups; otherwise list all processes in Peers or Discover", "member", other.Name, "addr", other.Addr)
		}
		return nil
	}
	if gr.meetingLog.Due(time.Now(), other.Cluster.String()) || !wins {
		gr.logMeeting(own, other)
	}
	if wins {
		return term.RaiseFences(ctx, other.LastFence)
	}
	gr.peers.Remember(other.Leader, other.Addr) // gossip finds the winner there
	_, err := term.Propose(ctx, raftfsm.Retire{Term: term.Number})
	return err
}

// logMeeting logs which cluster ends. That is an error only if the cluster has granted a lock:
// processes that start at the same moment can found two clusters, which merge without harm.
func (gr *Grace) logMeeting(own, other rules.Summary) {
	if own.LoserHasGranted(other) {
		gr.cfg.Logger.Error(advice.Meeting(own, other), "member", other.Name, "addr", other.Addr)
		return
	}
	gr.cfg.Logger.Info(advice.Meeting(own, other), "member", other.Name, "addr", other.Addr)
}

// findOtherLeader is connectToOtherLeader for a caller that needs no connection.
func (pr *Prober) findOtherLeader(addr string) (_ rules.Summary, found bool) {
	ctx, cancel := context.WithTimeout(pr.ctx, base.CallTimeout)
	defer cancel()
	conn, other, err := pr.connectToOtherLeader(ctx, addr)
	if err != nil {
		return rules.Summary{}, false
	}
	conn.Close()
	return other, true
}

// connectToOtherLeader connects to the leader of the process at addr, if that leads another open
// cluster. Of the Summary, only the cluster, the leader and CannotEnd are set.
func (pr *Prober) connectToOtherLeader(ctx context.Context, addr string) (*rpc.Conn, rules.Summary, error) {
	q := whoLeads()
	q.AsOutsider = true
	for range 2 { // a member, and the leader that it names
		a, conn := pr.probe(ctx, q, rules.Target{Addr: addr})
		if conn == nil {
			break
		}
		if other, found := rules.OtherLeader(a, pr.identity.ClusterID()); found {
			other.CannotEnd = conn.PeerRevision() < wire.MeetRevision
			return conn, other, nil
		}
		conn.Close()
		addr = a.Referral()
	}
	return nil, rules.Summary{}, errNoCluster
}

const (
	summaryFields         = 12
	requiredSummaryFields = 9 // without Leased, Evidence and Lone
)

func encodeSummary(s rules.Summary) []byte {
	w := wire.NewWriter()
	w.Array(summaryFields)
	w.UUID(s.Cluster)
	w.Bool(s.Granted)
	w.Bool(s.Durable)
	w.Int(s.Bootstrapped)
	w.Uint(s.LastFence)
	w.UUID(s.Leader)
	w.String(s.Name)
	w.String(s.Addr)
	w.Array(len(s.Predecessors))
	for _, id := range s.Predecessors {
		w.UUID(id)
	}
	w.Bool(s.Leased)
	w.Uint(uint64(s.Evidence))
	w.Bool(s.Lone)
	return w.Bytes()
}

func decodeSummary(body []byte) (rules.Summary, error) {
	r := wire.NewReader(body)
	f := r.Fields("summary", requiredSummaryFields)
	s := rules.Summary{
		Cluster: r.UUID(), Granted: r.Bool(), Durable: r.Bool(), Bootstrapped: r.Int(), LastFence: r.Uint(),
		Leader: r.UUID(), Peer: wire.Peer{Name: r.Text(wire.MaxName), Addr: r.Text(wire.MaxAddr)},
	}
	for range r.Array(raftfsm.MaxPredecessors) {
		s.Predecessors = append(s.Predecessors, r.UUID())
	}
	if f.More() {
		s.Leased = r.Bool()
	}
	if f.More() {
		s.Evidence = rules.ListingEvidence(min(r.Uint(), uint64(rules.LongListed)))
	}
	if f.More() {
		s.Lone = r.Bool()
	}
	f.End()
	return s, r.End()
}
