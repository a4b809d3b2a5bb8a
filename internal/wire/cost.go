package wire

// BytesPerOp converts bytes to operations when measuring a batch: this many bytes of payload count
// as one more operation.
const BytesPerOp = 1024

// MaxBatchOps bounds the number of operations in one log entry. In benchmarks, a higher limit was
// no faster.
const MaxBatchOps = 1024

// Limits on the leader's per-connection queues, in units of Cost.Total.
const (
	// MaxQueue limits one connection's queue. When it is full, the leader stops reading from that
	// connection.
	MaxQueue = 8 * MaxBatchOps
	// MaxAllQueues limits the combined size of all connections' queues. Even when this limit is
	// reached, each queue may still grow to MinQueue.
	MaxAllQueues = 128 * MaxBatchOps
	MinQueue     = MaxAllQueues / 1024
)

// Cost measures how much of a log entry's capacity a list of operations uses. Bytes are tracked
// separately to avoid rounding, so the total doesn't depend on how the list is split.
type Cost struct{ Ops, Bytes int }

// payloadBytes estimates how many bytes o adds to an entry, beyond the fixed overhead of an
// operation. Each key after the first is charged as a whole operation, because it takes about as
// long to apply.
func payloadBytes(o *Op) int {
	n := len(o.Key) + max(0, o.Keys-1)*BytesPerOp
	if o.Options == nil {
		return n
	}
	n += max(0, len(o.Options.Keys)-1) * BytesPerOp
	for _, k := range o.Options.Keys {
		n += len(k)
	}
	return n + len(o.Options.Value) + len(o.Options.Where)
}

// CostOf returns the cost of ops.
func CostOf(ops []Op) Cost {
	c := Cost{Ops: len(ops)}
	for i := range ops {
		c.Bytes += payloadBytes(&ops[i])
	}
	return c
}

// Total returns the cost in operations, converting bytes at a rate of BytesPerOp.
func (c Cost) Total() int { return c.Ops + c.Bytes/BytesPerOp }

// Plus returns c + d.
func (c Cost) Plus(d Cost) Cost { return Cost{c.Ops + d.Ops, c.Bytes + d.Bytes} }

// Minus returns c - d.
func (c Cost) Minus(d Cost) Cost { return Cost{c.Ops - d.Ops, c.Bytes - d.Bytes} }
