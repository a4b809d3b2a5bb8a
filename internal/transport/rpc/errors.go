package rpc

import (
	"errors"
	"fmt"
)

var (
	// ErrBroken means that the connection failed or was closed. The outcome of any pending call is
	// unknown.
	ErrBroken = errors.New("connection broken")
	// ErrSlow is wrapped together with ErrBroken if the connection broke because the peer read too
	// slowly: either MaxQueued bytes were queued or a write timed out.
	ErrSlow = errors.New("the other side does not keep up")
	// ErrUnresponsive is wrapped together with ErrBroken if the connection broke because nothing was
	// received for BrokenAfter.
	ErrUnresponsive = errors.New("nothing heard from the other side")
	// ErrTooLarge means that a body exceeds MaxBody. Nothing is sent, and the connection stays open.
	ErrTooLarge = fmt.Errorf("message of more than %d bytes", MaxBody)
)

// CodeBusy is the RemoteError code for a call that wasn't run because MaxCalls or MaxCallBytes was
// reached. Handlers may use any other code.
const CodeBusy uint8 = 255

// RemoteError is an error from the peer's Handler.Call. A handler can return a *RemoteError to
// choose the code. Any other error is sent as its message with code 0.
type RemoteError struct {
	Text string
	Code uint8
}

func (e *RemoteError) Error() string {
	if e.Text == "" {
		return fmt.Sprintf("remote error %d", e.Code)
	}
	return e.Text
}
