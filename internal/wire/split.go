package wire

import "iter"

const (
	// maxPartBytes bounds the total encoded size of the operations or outcomes in one message. It is
	// far below MaxFrame.
	maxPartBytes = 1 << 20

	opOverhead      = 160 // upper bound on an Op's encoded size, excluding its strings
	outcomeOverhead = 64  // upper bound on an Outcome's encoded size, excluding its strings
	keyOverhead     = 3   // bytes in a key's length prefix
)

// SplitOps yields ops in order, in parts that each fit in one message. The parts share memory with
// ops.
func SplitOps(ops []Op) iter.Seq[[]Op] { return split(ops, MaxOps, (*Op).MaxSize) }

// SplitOutcomes yields outs in order, in parts that each fit in one message.
func SplitOutcomes(outs []Outcome) iter.Seq[[]Outcome] {
	return split(outs, MaxOutcomes, (*Outcome).MaxSize)
}

// split yields list in non-empty parts of at most maxLen elements and maxPartBytes bytes. An
// element that is larger than maxPartBytes gets a part of its own.
func split[T any](list []T, maxLen int, sizeOf func(*T) int) iter.Seq[[]T] {
	return func(yield func([]T) bool) {
		from, bytes := 0, 0
		for i := range list {
			size := sizeOf(&list[i])
			if i > from && (i-from == maxLen || bytes+size > maxPartBytes) {
				if !yield(list[from:i:i]) {
					return
				}
				from, bytes = i, 0
			}
			bytes += size
		}
		if from < len(list) {
			yield(list[from:])
		}
	}
}

// MaxSize returns an upper bound on the encoded size of o, in bytes.
func (o *Op) MaxSize() int {
	size := opOverhead + len(o.Key)
	if o.Options != nil {
		size += len(o.Options.Value) + len(o.Options.Where) + keysSize(o.Options.Keys)
	}
	return size
}

// MaxSize returns an upper bound on the encoded size of o, in bytes.
func (o *Outcome) MaxSize() int {
	size := outcomeOverhead + len(o.Text) + len(o.Holder)
	if o.Grant != nil {
		size += keysSize(o.Grant.Keys)
	}
	return size
}

func keysSize(keys []string) int {
	size := 0
	for _, k := range keys {
		size += keyOverhead + len(k)
	}
	return size
}
