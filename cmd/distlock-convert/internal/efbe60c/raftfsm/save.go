// Code generated from raftfsm/save.go of commit efbe60c. DO NOT EDIT.

package raftfsm

// headerFields says how many a format has: format 3 has the leaving slot beside those of the first, format 4 the bindings as well.
func headerFields(format uint64) int {
	switch {
	case format < 3:
		return 21
	case format == 3:
		return 23
	}
	return 24
}

// plain says that x has nothing but the text of a failure.
func (x *more) plain() bool {
	return x.keys == nil && x.limit == 0 && x.owner == 0 && x.ttl == 0 && x.cooldown == 0 && len(x.value) == 0 && x.where == "" &&
		!x.adopted && x.detached == 0 && x.timer == timer{} && x.origin.IsZero() && x.nonce.IsZero()
}
