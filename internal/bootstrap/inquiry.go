package bootstrap

import (
	"context"
	"slices"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/bootstrap/rules"
	"github.com/godistlock/distlock/internal/bootstrap/witness"
	"github.com/godistlock/distlock/internal/wire"
)

// A record of the witness that does not change may be a copy, while its cluster still runs. So the
// record alone never allows a takeover, the start of a new cluster in place of the recorded one.
//
// This file asks the other processes before a takeover. witness/inquiry.go judges the answers.

// Inquire returns the answers of this process, and of those at the addresses in r, in Peers and in
// gossip. It introduces the processes of a running cluster to gossip.
func (h *witnessHost) Inquire(r witness.Record) (answers []rules.Statement) {
	if !h.cfg.Alone {
		h.peers.RefreshSeeds(h.ctx, base.ProbeTimeout)
	}
	addrs := h.peers.FounderAddresses()
	for _, s := range r.Servers {
		addrs = append(addrs, s.Addr)
	}
	slices.Sort(addrs)
	addrs = slices.DeleteFunc(slices.Compact(addrs), func(addr string) bool { return addr == "" || h.isOwnAddr(addr) })

	all := h.prober.Ask(h.ctx, whoRuns(), anyoneAt(addrs)...)
	for _, a := range h.recognizeAll(all).Relevant(all) {
		answers = append(answers, a.Statement)
		if a.Statement.Runs {
			h.introductions.begin(&h.env, a.Addr)
		}
	}
	if own, err := h.ownStatement(h.ctx); err == nil {
		answers = append(answers, own)
	}
	// The recovery uses the proof too, so that the survivors give up their cluster sooner.
	h.prober.goodbyes.Add(r.Disproved(answers)...)
	return answers
}

// ownStatement returns what this process says to a candidate. It runs on the driver loop, because a
// process takes its next server ID shortly before its Raft has stopped.
func (dr *Driver) ownStatement(ctx context.Context) (rules.Statement, error) {
	answer := make(chan rules.Statement, 1)
	err := dr.onLoop(ctx, func() error {
		f := dr.witness.Facts()
		answer <- f.Statement(dr.witness.Lease.Left(f.Cluster) > 0)
		return nil
	})
	if err != nil {
		return rules.Statement{}, err
	}
	return <-answer, nil
}

// AnswerInquiry answers wire.CallInquire. A process without a witness does so too.
func (dr *Driver) AnswerInquiry(ctx context.Context) ([]byte, error) {
	// The candidate waits for this process to give up its cluster.
	if err := dr.requestRecovery(ctx); err != nil {
		return nil, err
	}
	a, err := dr.ownStatement(ctx)
	return encodeStatement(a), err
}

// requestRecovery calls hurryRecovery from another goroutine, and waits for it.
func (dr *Driver) requestRecovery(ctx context.Context) error {
	return dr.onLoop(ctx, func() error { dr.hurryRecovery(); return nil })
}

// statementFields counts the fields of release v0.3.0. IsLed follows them.
const statementFields = 4

func encodeStatement(a rules.Statement) []byte {
	w := wire.NewWriter()
	w.Array(statementFields + 1)
	w.UUID(a.Server)
	w.UUID(a.Cluster)
	a.Proof.Encode(w)
	w.Bool(a.Runs)
	w.Bool(a.IsLed)
	return w.Bytes()
}

func decodeStatement(body []byte) (rules.Statement, error) {
	r := wire.NewReader(body)
	f := r.Fields("answer", statementFields)
	a := rules.Statement{Server: r.UUID(), Cluster: r.UUID(), Proof: wire.DecodeProof(r), Runs: r.Bool()}
	a.IsLed = a.Runs
	if f.More() {
		a.IsLed = r.Bool()
	}
	f.End()
	return a, r.End()
}
