package filter

// These names let gossip_test.go, which imports package gossip, build messages.

const (
	LabelMark = labelMark
	MsgPing   = msgPing
)

var (
	Key          = key
	Hostile      = hostile
	ExchangeOf   = exchangeOf
	Packed       = packed
	Compound     = compound
	AliveMessage = aliveMessage
)
