package dashboard

import (
	"bytes"
	"errors"
	"io"
	"runtime"
	"time"
)

// maxRenderWait keeps a request below a second, together with the 700 ms of Handler.Overview.
const maxRenderWait = 250 * time.Millisecond

var errBusy = errors.New("too many requests; try again")

// render sends the output of write to w. Only one write runs at a time, so a flood of requests
// leaves CPU time for Raft. A slow client delays no other one.
func (h *Handler) render(w io.Writer, write func(io.Writer) error) error {
	var body bytes.Buffer
	if err := h.inTurn(&body, write); err != nil {
		return err
	}
	_, _ = w.Write(body.Bytes()) // fails only if the connection breaks
	return nil
}

func (h *Handler) inTurn(body *bytes.Buffer, write func(io.Writer) error) error {
	h.makeTurn.Do(func() { h.turn = make(chan struct{}, 1) })
	select {
	case h.turn <- struct{}{}: // a free turn must not race with the timer
	default:
		select {
		case h.turn <- struct{}{}:
		case <-time.After(maxRenderWait):
			return errBusy
		}
	}
	defer func() { <-h.turn }()
	// With one processor, the other requests would otherwise wait in the scheduler, ahead of Raft.
	runtime.Gosched()
	return write(body)
}
