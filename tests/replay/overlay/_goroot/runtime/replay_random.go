package runtime

// replayStream is the state of a SplitMix64 generator.
type replayStream uint64

//go:nosplit
func (s *replayStream) next() uint64 {
	*s += 0x9e3779b97f4a7c15
	return replayScramble(uint64(*s))
}

func (s *replayStream) below(n uint64) uint64 {
	if n == 1 {
		return 0
	}
	return s.next() % n
}

//go:nosplit
func replayScramble(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// replayOwnStream returns the generator of the calling goroutine, or nil on a system stack. Code
// outside the bubble gets the same numbers in each process, because it prepares keys and maps that
// the bubble uses.
//
//go:nosplit
func replayOwnStream() *replayStream {
	switch gp := getg(); {
	case gp.bubble != nil:
		return &replay.inside
	case gp == gp.m.curg:
		return &replay.outside
	}
	return nil
}

// replaySelectOrder shuffles the cases of a select statement.
func replaySelectOrder(n uint32) uint32 {
	if getg().bubble == nil {
		return cheaprandn(n)
	}
	return uint32(replay.inside.below(uint64(n)))
}

var replayChannels uintptr // how many have a sort key

// replayChannelOrder sorts channels by their first use, in place of their addresses.
func replayChannelOrder(c *hchan) uintptr {
	if c.replayOrder == 0 {
		replayChannels++
		c.replayOrder = replayChannels
	}
	return c.replayOrder
}

// replayTimerOrder orders the bubble's timers of the same instant.
func replayTimerOrder() uint32 { return uint32(replay.inside.next()) }

// ReplayRead fills b in place of the system's source of randomness.
func ReplayRead(b []byte) {
	stream := replayOwnStream()
	for i := range b {
		b[i] = byte(stream.next())
	}
}
