package bootstrap

import (
	"context"
	"slices"
	"sync"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/bootstrap/rules"
	"github.com/godistlock/distlock/internal/bootstrap/witness"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/peers"
	"github.com/godistlock/distlock/internal/transport/rpc"
	"github.com/godistlock/distlock/internal/wire"
)

// This file asks the other processes before a takeover. witness/inquiry.go judges the answers.

// inquire returns the answers of this process, and of those at the addresses in r, in Peers and in
// gossip. It introduces the processes of a running cluster to gossip.
func (w *Witness) inquire(r witness.Record, in introductions) (answers []witness.Answer) {
	if !w.cfg.Alone {
		w.peers.RefreshSeeds(w.ctx, base.ProbeTimeout)
	}
	addrs := w.peers.FounderAddresses()
	for _, s := range r.Servers {
		addrs = append(addrs, s.Addr)
	}
	slices.Sort(addrs)
	addrs = slices.DeleteFunc(slices.Compact(addrs), func(addr string) bool { return addr == "" || w.isOwnAddr(addr) })

	var mu sync.Mutex // guards answers
	w.peers.ForEach(membersAt(addrs), func(m gossip.Member) {
		a, err := w.inquireAt(m.Addr)
		if err != nil {
			return
		}
		if a.Runs {
			in.begin(&w.env, m.Addr)
		}
		mu.Lock()
		defer mu.Unlock()
		answers = append(answers, a)
	})
	if own, err := w.ownAnswer(w.ctx); err == nil {
		answers = append(answers, own)
	}
	// The recovery uses the proof too, so that the survivors give up their cluster sooner.
	w.goodbyes.Add(r.Disproved(answers)...)
	return answers
}

// inquireAt asks the process at addr.
func (w *Witness) inquireAt(addr string) (witness.Answer, error) {
	ctx, cancel := context.WithTimeout(w.ctx, base.ProbeTimeout+w.peers.Backoff())
	defer cancel()
	stream, occupant, err := w.peers.DialAsOutsider(ctx, addr)
	if err != nil {
		return witness.Answer{}, err
	}
	conn := rpc.New(stream, peers.NoHandler{}, w.cfg.Spawner)
	defer conn.Close()
	// A process without a cluster forbids nothing, and may have a proof of death.
	if relation := w.driver.recognize(addr, occupant); relation == rules.Unrelated && !occupant.Cluster.IsZero() {
		return witness.Answer{}, errNotRelated
	}
	// A process that has answered the dial gets more time, because its silence allows the takeover.
	ctx, cancel = context.WithTimeout(w.ctx, base.CallTimeout+w.peers.Backoff())
	defer cancel()
	body, err := conn.Call(ctx, wire.CallInquire, nil)
	if err == nil {
		return decodeAnswer(body)
	}
	// An earlier release does not know that call, and tells only whether it leads.
	body, err = conn.Call(ctx, wire.CallFindLeader, nil)
	if err != nil {
		return witness.Answer{}, err
	}
	reply, err := wire.DecodeLeaderReply(body)
	return witness.Answer{Cluster: reply.Cluster, Runs: reply.Leads && reply.Open && !reply.Ended}, err
}

// ownAnswer returns what this process says to a candidate. It runs on the driver loop, because a
// process takes its next server ID shortly before its Raft has stopped.
func (w *Witness) ownAnswer(ctx context.Context) (witness.Answer, error) {
	answer := make(chan witness.Answer, 1)
	err := w.driver.onLoop(ctx, func() error {
		f := w.facts()
		answer <- f.Answer(w.Lease.Left(f.Cluster) > 0)
		return nil
	})
	if err != nil {
		return witness.Answer{}, err
	}
	return <-answer, nil
}

// AnswerInquiry answers wire.CallInquire. A process without a witness does so too.
func (w *Witness) AnswerInquiry(ctx context.Context) ([]byte, error) {
	// The candidate waits for this process to give up its cluster.
	if err := w.driver.onLoop(ctx, func() error { w.driver.hurryRecovery(); return nil }); err != nil {
		return nil, err
	}
	a, err := w.ownAnswer(ctx)
	return encodeAnswer(a), err
}

const answerFields = 4

func encodeAnswer(a witness.Answer) []byte {
	w := wire.NewWriter()
	w.Array(answerFields)
	w.UUID(a.Server)
	w.UUID(a.Cluster)
	a.Proof.Encode(w)
	w.Bool(a.Runs)
	return w.Bytes()
}

func decodeAnswer(body []byte) (witness.Answer, error) {
	r := wire.NewReader(body)
	f := r.Fields("answer", answerFields)
	a := witness.Answer{Server: r.UUID(), Cluster: r.UUID(), Proof: wire.DecodeProof(r), Runs: r.Bool()}
	f.End()
	return a, r.End()
}
