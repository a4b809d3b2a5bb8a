package reads

import (
	"context"
	"fmt"

	"github.com/godistlock/distlock/internal/jobs"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/wire"
)

// This file has the leader's side of the calls. It keeps no state apart from the term.

// A Veto returns the lock that call names, and reports whether the cluster refuses to extend it.
type Veto func(term *leader.Term, call wire.ExtendCall) (_ wire.Restored, isRefused bool)

// HandleRead handles wire.CallQuery, wire.CallHolders and wire.CallInspect.
func HandleRead(ctx context.Context, term *leader.Term, kind uint8, body []byte) ([]byte, error) {
	reading, err := term.Read(ctx)
	if err != nil {
		return nil, err
	}
	return answerRead(reading, kind, body)
}

// answerRead returns the reply to a call that HandleRead handles.
func answerRead(reading leader.Reading, kind uint8, body []byte) ([]byte, error) {
	switch kind {
	case wire.CallHolders:
		return reading.Holders(body)
	case wire.CallInspect:
		return reading.Inspect(body)
	case wire.CallQuery:
		return answerQuery(reading, body)
	}
	return nil, fmt.Errorf("call %d is not a read", kind)
}

func answerQuery(reading leader.Reading, body []byte) ([]byte, error) {
	q, err := wire.DecodeQuery(body)
	if err != nil {
		return nil, err
	}
	a, err := reading.Query(q)
	if err != nil {
		return nil, err
	}
	if q.Kind == wire.QueryStats {
		a.Stats = jobs.Counters(reading.View)
	}
	return a.Encode(), nil
}

// HandleJobs handles wire.CallJobs. unstored has the jobs that the witness has no room for.
func HandleJobs(ctx context.Context, term *leader.Term, unstored jobs.Selection, body []byte) ([]byte, error) {
	if err := term.Barrier(ctx); err != nil {
		return nil, err
	}
	return jobs.HandlePage(term.View(), unstored, body)
}

// HandleExtend handles wire.CallExtend.
func HandleExtend(ctx context.Context, term *leader.Term, body []byte, veto Veto) ([]byte, error) {
	call, err := wire.DecodeExtendCall(body)
	if err != nil {
		return nil, err
	}
	if err := term.AwaitRestoreOf(ctx, call.Handle); err != nil {
		return nil, err
	}
	return beginExtend(term, call, veto)(ctx)
}

// beginExtend proposes the extension, unless the cluster refuses it. The returned function waits
// for the reply.
func beginExtend(term *leader.Term, call wire.ExtendCall, veto Veto) (reply func(context.Context) ([]byte, error)) {
	if l, isRefused := veto(term, call); isRefused {
		return func(context.Context) ([]byte, error) {
			return wire.ExtendReply{Code: wire.CodeInvalid, Cooldown: l.Cooldown, IsRefused: true}.Encode(), nil
		}
	}
	finish := term.BeginExtend(call)
	return func(ctx context.Context) ([]byte, error) {
		code, err := finish(ctx)
		if err != nil {
			return nil, err
		}
		l, _ := term.View().PersistentLock(call.Handle.Fence)
		return wire.ExtendReply{Code: code, Cooldown: l.Cooldown}.Encode(), nil
	}
}

// HandleBatch handles wire.CallBatch. Its extensions and the barrier for its reads share a log
// entry. It leaves a call unanswered rather than let it fail or delay the others.
func HandleBatch(ctx context.Context, term *leader.Term, body []byte, veto Veto) ([]byte, error) {
	batch, err := wire.DecodeBatch(body)
	if err != nil {
		return nil, err
	}
	extensions := make([]func(context.Context) ([]byte, error), len(batch))
	for i, c := range batch {
		if c.Kind != wire.CallExtend {
			continue
		}
		if call, err := wire.DecodeExtendCall(c.Body); err == nil && !term.MayYetRestore(call.Handle) {
			extensions[i] = beginExtend(term, call, veto)
		}
	}
	reading, err := term.Read(ctx)
	if err != nil {
		return nil, err
	}
	replies := make(wire.BatchReply, len(batch))
	room := wire.MaxShortReply // for the reads; the reply to an extension has a few bytes
	for i, c := range batch {
		switch {
		case extensions[i] != nil:
			reply, err := extensions[i](ctx)
			replies[i] = wire.BatchedReply{IsAnswered: err == nil, Body: reply}
		case room > 0:
			reply, err := answerRead(reading, c.Kind, c.Body)
			if room -= len(reply); err == nil && room >= 0 {
				replies[i] = wire.BatchedReply{IsAnswered: true, Body: reply}
			}
		}
	}
	return replies.Encode(), nil
}
