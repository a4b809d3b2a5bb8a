package bootstrap

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/bootstrap/rules"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/peers"
	"github.com/godistlock/distlock/internal/transport/mux"
	"github.com/godistlock/distlock/internal/transport/rpc"
	"github.com/godistlock/distlock/internal/wire"
)

// Gossip can be seconds out of date, so a decision about a cluster needs direct answers. A probe is
// a short connection that asks who is at an address. How it fails matters too: a refused connection
// shows that no process has the port, while a timeout shows nothing.
//
// This file is the one way to ask who is at an address. It returns all answers, and judges none.

// Question says what a probe asks.
type Question struct {
	Topic Topic
	// Limit bounds the dial and the handshake in a healthy network. Peers.DialDelay extends it.
	Limit time.Duration
	// AsOutsider names no cluster and no server, so the members of another cluster accept the probe.
	AsOutsider bool
}

// Topic is what a probe asks after the handshake.
type Topic uint8

// The topics.
const (
	OnlyHandshake Topic = iota
	ItsLeader           // rules.Answer.Leader
	ItsStatement        // rules.Answer.Statement
)

// whoIsThere is the usual question.
func whoIsThere() Question { return Question{Limit: base.ProbeTimeout} }

// whoLeads is the question for a process that may be busy.
func whoLeads() Question { return Question{Topic: ItsLeader, Limit: base.CallTimeout} }

// whoRuns is the question before a takeover. Its limit is short, so dead addresses cost little.
func whoRuns() Question {
	return Question{Topic: ItsStatement, Limit: base.ProbeTimeout, AsOutsider: true}
}

// Ask probes all targets concurrently. It returns one answer for each, in their order.
func (pr *Prober) Ask(ctx context.Context, q Question, targets ...rules.Target) []rules.Answer {
	answers := make([]rules.Answer, len(targets))
	pr.peers.ForEachIndex(len(targets), func(i int) {
		answer, conn := pr.probe(ctx, q, targets[i])
		if conn != nil {
			conn.Close()
		}
		answers[i] = answer
	})
	return answers
}

// askAt is Ask for any server at one address.
func (pr *Prober) askAt(ctx context.Context, q Question, addr string) rules.Answer {
	return pr.Ask(ctx, q, rules.Target{Addr: addr})[0]
}

// anyoneAt returns the targets that accept any server at addrs.
func anyoneAt(addrs []string) (targets []rules.Target) {
	for _, addr := range addrs {
		targets = append(targets, rules.Target{Addr: addr})
	}
	return targets
}

// TargetsOf returns the targets that accept only the servers of members.
func TargetsOf(members ...gossip.Member) (targets []rules.Target) {
	for _, m := range members {
		targets = append(targets, rules.Target{Addr: m.Addr, Server: m.Server})
	}
	return targets
}

func addrsOf(members []gossip.Member) (addrs []string) {
	for _, m := range members {
		addrs = append(addrs, m.Addr)
	}
	return addrs
}

// probe asks one target. If that has answered a Topic, the caller gets the open connection.
func (pr *Prober) probe(ctx context.Context, q Question, t rules.Target) (rules.Answer, *rpc.Conn) {
	answer, stream := pr.handshake(ctx, q, t)
	answer.Addr = t.Addr
	if answer.Outcome != rules.Accepted {
		return answer, nil
	}
	if q.Topic == OnlyHandshake {
		stream.Close()
		return answer, nil
	}
	// A process that has answered gets more time, because its silence may allow a takeover.
	ctx, cancel := context.WithTimeout(ctx, base.CallTimeout+pr.peers.Backoff())
	defer cancel()
	conn := rpc.New(stream, peers.NoHandler{}, pr.cfg.Spawner)
	var err error
	switch q.Topic {
	case ItsLeader:
		answer.Leader, err = callForLeader(ctx, conn)
	case ItsStatement:
		answer.Statement, err = callForStatement(ctx, conn)
	}
	if err != nil {
		conn.Close()
		const connected = true
		return rules.Answer{Addr: t.Addr, Outcome: outcomeOf(connected, err)}, nil
	}
	return answer, conn
}

func (pr *Prober) handshake(ctx context.Context, q Question, t rules.Target) (_ rules.Answer, stream net.Conn) {
	if t.Addr == "" {
		return rules.Answer{Outcome: rules.LookupFailed}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, q.Limit+pr.peers.DialDelay())
	defer cancel()
	ctx, connected := peers.WatchConnect(ctx)
	var welcome wire.Welcome
	var err error
	if q.AsOutsider {
		stream, welcome, err = pr.peers.DialAsOutsider(ctx, t.Addr)
	} else {
		stream, welcome, err = pr.peers.Dial(ctx, t.Addr, wire.KindCall, t.Server)
	}
	return answerOf(welcome, connected(), err), stream
}

func callForLeader(ctx context.Context, conn *rpc.Conn) (wire.LeaderReply, error) {
	body, err := conn.Call(ctx, wire.CallFindLeader, nil)
	if err != nil {
		return wire.LeaderReply{}, err
	}
	return wire.DecodeLeaderReply(body)
}

func callForStatement(ctx context.Context, conn *rpc.Conn) (rules.Statement, error) {
	body, err := conn.Call(ctx, wire.CallInquire, nil)
	if err == nil {
		return decodeStatement(body)
	}
	// An earlier release does not know that call, and tells only whether it leads.
	reply, err := callForLeader(ctx, conn)
	leads := rules.Answer{Leader: reply}.LeadsOpenCluster()
	return rules.Statement{Cluster: reply.Cluster, Runs: leads, IsLed: leads}, err
}

// answerOf classifies the result of a dial. connected says that the machine has accepted the
// connection.
func answerOf(w wire.Welcome, connected bool, err error) rules.Answer {
	var refused *mux.RefusedError
	if !errors.As(err, &refused) {
		return rules.Answer{Outcome: outcomeOf(connected, err), Welcome: w}
	}
	a := rules.Answer{Welcome: refused.Welcome, Direct: refused.Direct}
	switch refusal := refused.Welcome.Refusal; {
	case peers.HasGivenUpCluster(err):
		a.Outcome = rules.Declined
	case refusal == wire.RefusedGroup:
		a.Outcome = rules.OtherGroup
	case refusal == wire.RefusedPlain || refusal == wire.RefusedTLS:
		a.Outcome, a.Detail = rules.OneSidedTLS, refused.Why()
	default:
		a.Outcome, a.Detail = rules.Refused, refused.Why()
	}
	return a
}

// outcomeOf classifies a dial that no process has refused.
func outcomeOf(connected bool, err error) rules.Outcome {
	var rejected *mux.RejectedPeerError
	timedOut := errors.Is(err, context.DeadlineExceeded)
	switch {
	case err == nil:
		return rules.Accepted
	case errors.As(err, &rejected):
		return rules.OtherSecret
	case mux.IsAnotherProgram(err):
		return rules.OtherProgram
	case connected && timedOut:
		return rules.Hangs
	case connected:
		return rules.Disconnects
	case mux.NothingListens(err):
		return rules.NothingListens
	case timedOut:
		return rules.TimedOut
	case mux.OutOfFiles(err):
		return rules.NoFiles
	}
	return rules.NoRoute
}
