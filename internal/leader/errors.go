package leader

import (
	"errors"
)

// ErrNotLeader means that this process is not the leader, or that its term has ended. The outcome
// of any operations that were already proposed is unknown, so the session resends them to the next
// leader with the same sequence numbers.
var ErrNotLeader = errors.New("this process is not the leader")

var errSuperseded = errors.New("another connection now serves the session")

// ErrUnknownMessage means that a message is invalid, or not allowed on its connection.
var ErrUnknownMessage = errors.New("the message is invalid or not allowed on this connection")
