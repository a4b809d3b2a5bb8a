package world

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/anishathalye/porcupine"

	"github.com/godistlock/distlock"
)

type eventKind int

const (
	evGrant eventKind = iota
	evEnd
	evRead  // the key is held with this token; 0 means by no recorded grant
	evStale // the key isn't held with this token
)

type virtualEvent struct {
	kind   eventKind
	fence  distlock.Fence
	number int // the grant's 1-based position among the key's grants, in token order
}

// virtualState is the model's state for one key: its current or most recent grant.
type virtualState struct {
	last  int
	fence distlock.Fence // 0 if the key is free
}

// virtualModel models a single lock. All observed grants are known in advance, so we can require
// the next grant to have the lowest remaining token, which keeps Porcupine's search short.
var virtualModel = porcupine.Model{
	Init: func() any { return virtualState{} },
	Step: func(state, input, _ any) (bool, any) {
		s, e := state.(virtualState), input.(virtualEvent)
		switch e.kind {
		case evGrant:
			return s.fence == 0 && e.number == s.last+1, virtualState{last: e.number, fence: e.fence}
		case evEnd:
			return s.fence == e.fence, virtualState{last: s.last}
		case evStale:
			return s.fence != e.fence, s
		}
		return s.fence == e.fence, s
	},
}

// Check verifies that the complete history is linearizable. Call it after stopping the load.
func (h *History) Check() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for key, ops := range h.ops {
		ops = h.numbered(ops)
		if h.mixed[key] || porcupine.CheckOperations(virtualModel, ops) {
			continue
		}
		h.w.T.Errorf("no order of the %d grants, ends and answers about %q makes sense", len(ops), key)
		for i, op := range ops { // look for a single response that breaks linearizability
			if e := op.Input.(virtualEvent); e.kind >= evRead && porcupine.CheckOperations(virtualModel, slices.Delete(slices.Clone(ops), i, i+1)) {
				h.w.T.Logf("without %v it would", e)
			}
		}
		slices.SortFunc(ops, func(a, b porcupine.Operation) int { return cmp.Compare(a.Call, b.Call) })
		for _, op := range ops {
			h.w.Logs.Add(-1, fmt.Sprintf("%q [%d, %d] %v", key, op.Call, op.Return, op.Input))
		}
	}
}

func (e virtualEvent) String() string {
	return fmt.Sprintf("%s %d", [...]string{"grant", "end", "an answer that it is held:", "an answer that it is not held:"}[e.kind], e.fence)
}

// numbered returns ops with the grant numbers that the model needs. A response may refer to a grant
// that was cancelled before Lock returned it, and so was never recorded. Its token is replaced by
// 0.
func (h *History) numbered(ops []porcupine.Operation) []porcupine.Operation {
	numbers := map[distlock.Fence]int{}
	for _, f := range sortedFences(ops) {
		numbers[f] = len(numbers) + 1
	}
	out := make([]porcupine.Operation, 0, len(ops))
	for _, op := range ops {
		e := op.Input.(virtualEvent)
		e.number = numbers[e.fence]
		if e.number == 0 {
			e.fence = 0
		}
		op.Input = e
		out = append(out, op)
	}
	return out
}

// sortedFences returns the tokens of the grants in ops, in ascending order.
func sortedFences(ops []porcupine.Operation) []distlock.Fence {
	var all []distlock.Fence
	for _, op := range ops {
		if e := op.Input.(virtualEvent); e.kind == evGrant {
			all = append(all, e.fence)
		}
	}
	slices.Sort(all)
	return all
}
