package bootstrap

import (
	"context"
	"slices"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/bootstrap/rules"
	"github.com/godistlock/distlock/internal/bootstrap/witness"
	"github.com/godistlock/distlock/internal/wire"
)

// This file asks the other processes before a takeover. witness/inquiry.go judges the answers.

// inquire returns the answers of this process, and of those at the addresses in r, in Peers and in
// gossip. It introduces the processes of a running cluster to gossip.
func (w *Witness) inquire(r witness.Record, in introductions) (answers []rules.Statement) {
	if !w.cfg.Alone {
		w.peers.RefreshSeeds(w.ctx, base.ProbeTimeout)
	}
	addrs := w.peers.FounderAddresses()
	for _, s := range r.Servers {
		addrs = append(addrs, s.Addr)
	}
	slices.Sort(addrs)
	addrs = slices.DeleteFunc(slices.Compact(addrs), func(addr string) bool { return addr == "" || w.isOwnAddr(addr) })

	all := w.prober.Ask(w.ctx, w.prober.whoRuns(), anyoneAt(addrs)...)
	for _, a := range w.driver.recognizeAll(all).Relevant(all) {
		answers = append(answers, a.Statement)
		if a.Statement.Runs {
			in.begin(&w.env, a.Addr)
		}
	}
	if own, err := w.ownStatement(w.ctx); err == nil {
		answers = append(answers, own)
	}
	// The recovery uses the proof too, so that the survivors give up their cluster sooner.
	w.goodbyes.Add(r.Disproved(answers)...)
	return answers
}

// ownStatement returns what this process says to a candidate. It runs on the driver loop, because a
// process takes its next server ID shortly before its Raft has stopped.
func (w *Witness) ownStatement(ctx context.Context) (rules.Statement, error) {
	answer := make(chan rules.Statement, 1)
	err := w.driver.onLoop(ctx, func() error {
		f := w.facts()
		answer <- f.Statement(w.Lease.Left(f.Cluster) > 0)
		return nil
	})
	if err != nil {
		return rules.Statement{}, err
	}
	return <-answer, nil
}

// AnswerInquiry answers wire.CallInquire. A process without a witness does so too.
func (w *Witness) AnswerInquiry(ctx context.Context) ([]byte, error) {
	// The candidate waits for this process to give up its cluster.
	if err := w.hurryRecovery(ctx); err != nil {
		return nil, err
	}
	a, err := w.ownStatement(ctx)
	return encodeStatement(a), err
}

func (w *Witness) hurryRecovery(ctx context.Context) error {
	return w.driver.onLoop(ctx, func() error { w.driver.hurryRecovery(); return nil })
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
