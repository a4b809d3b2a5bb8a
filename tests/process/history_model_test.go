//go:build long

package process

import (
	"fmt"

	"github.com/anishathalye/porcupine"
)

// event is a grant of one key, its downgrade or its end. Grants are numbered from 1 in the order of
// their fences.
type event struct {
	what   eventKind
	number int
	mode   mode // the grant's mode
	weight int
	limit  int
	sure   bool   // the downgrade was acknowledged
	fence  uint64 // only for messages
}

type eventKind uint8

const (
	given eventKind = iota
	downgraded
	taken
)

// keyState is the state of a key between events.
type keyState struct {
	last      int  // the number of the latest grant
	exclusive bool // the latest grant holds the key exclusively
	shared    int  // number of shared holders
	used      int  // units in use
}

// model specifies a lock. A key has one exclusive holder, any number of shared holders, or units up
// to the limit. Each grant has a greater fence than all earlier grants, and ends only after it
// began.
//
// Two facts keep the search for an order short. The next grant must be the one with the smallest
// remaining fence. An end never prevents a grant, so it can always happen as early as possible.
var model = porcupine.Model{
	Partition: func(history []porcupine.Operation) [][]porcupine.Operation {
		byKey := make(map[string][]porcupine.Operation)
		for _, op := range history {
			key := op.Metadata.(string)
			byKey[key] = append(byKey[key], op)
		}
		parts := make([][]porcupine.Operation, 0, len(byKey))
		for _, part := range byKey {
			parts = append(parts, part)
		}
		return parts
	},
	Init: func() any { return keyState{} },
	Step: func(state, input, _ any) (bool, any) {
		s, e := state.(keyState), input.(event)
		switch e.what {
		case given:
			return s.give(e)
		case downgraded:
			return s.downgrade(e)
		default:
			return s.take(e)
		}
	},
	DescribeOperation: func(input, _ any) string {
		e := input.(event)
		return fmt.Sprintf("%s %d", [...]string{"grant", "downgrade", "end"}[e.what], e.fence)
	},
}

func (s keyState) give(e event) (bool, any) {
	if e.number != s.last+1 || s.exclusive {
		return false, s
	}
	s.last = e.number
	switch e.mode {
	case shared:
		s.shared++
		return s.used == 0, s
	case units:
		s.used += e.weight
		return s.shared == 0 && s.used <= e.limit, s
	default:
		s.exclusive = true
		return s.shared+s.used == 0, s
	}
}

func (s keyState) downgrade(e event) (bool, any) {
	if s.exclusive && s.last == e.number {
		s.exclusive = false
		s.shared++
		return true, s
	}
	return !e.sure, s // an unacknowledged downgrade may have come after the grant's end
}

// take ends a grant. It assumes that each grant ends once, so a grant that began is still held.
func (s keyState) take(e event) (bool, any) {
	switch {
	case e.number > s.last:
		return false, s
	case e.mode == units:
		s.used -= e.weight
		return true, s
	case s.exclusive:
		s.exclusive = false
		return e.number == s.last, s
	}
	s.shared--
	return s.shared >= 0, s
}

// operations turns each grant into a start, an optional downgrade and an end. The start lies
// between the call and the return of Lock. The end lies after a holder last relied on the grant.
func operations(all []chain) []porcupine.Operation {
	ops := make([]porcupine.Operation, 0, 2*len(all))
	number := 0
	for i, c := range all {
		first, last := c.first(), c.last()
		if i == 0 || all[i-1].first().Key != first.Key {
			number = 0
		}
		if first.Released {
			continue // the holder was stopped during its request
		}
		number++
		add := func(e event, from, to instant) {
			e.number, e.mode, e.weight, e.limit, e.fence = number, first.Mode, first.Weight, first.Limit, first.Fence
			ops = append(ops, porcupine.Operation{Input: e, Call: int64(from), Return: int64(to), Metadata: first.Key})
		}
		asked := first.Asked
		if first.Part > 0 {
			asked = 0 // as above, but another process adopted the grant
		}
		add(event{what: given}, asked, first.Granted)
		switch {
		case first.Downgrading == 0:
		case first.Downgraded == 0:
			add(event{what: downgraded}, first.Downgrading, never)
		default:
			add(event{what: downgraded, sure: true}, first.Downgrading, first.Downgraded)
		}
		ended := last.Ended
		if last.Released {
			ended = last.Granted
		}
		from := c.relied()
		add(event{what: taken}, from, max(from, ended))
	}
	return ops
}
