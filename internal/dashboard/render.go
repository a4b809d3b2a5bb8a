package dashboard

import (
	"bytes"
	"errors"
	"io"
	"runtime"
	"sync"
	"time"
)

// maxRenderWait bounds the wait for the renderer. Added to Handler.Overview's 700 ms, it keeps a
// request under a second.
const maxRenderWait = 250 * time.Millisecond

var errBusy = errors.New("too many requests; try again")

// renderer encodes one response at a time, so that a flood of requests can't starve Raft of CPU.
type renderer struct {
	makeSlot sync.Once
	slot     chan struct{}
}

// render calls the given function and sends its output to w. The output is buffered, so a slow
// client doesn't block others.
func (r *renderer) render(w io.Writer, write func(io.Writer) error) error {
	var body bytes.Buffer
	if err := r.inSlot(&body, write); err != nil {
		return err
	}
	_, _ = w.Write(body.Bytes()) // fails only if the connection breaks
	return nil
}

func (r *renderer) inSlot(body *bytes.Buffer, write func(io.Writer) error) error {
	r.makeSlot.Do(func() { r.slot = make(chan struct{}, 1) })
	select {
	// If the slot is free, take it without starting the timer. A select with both the slot and the
	// timer ready could pick the timeout.
	case r.slot <- struct{}{}:
	default:
		select {
		case r.slot <- struct{}{}:
		case <-time.After(maxRenderWait):
			return errBusy
		}
	}
	defer func() { <-r.slot }()
	// Yield, so that other requests get to run and block waiting for the renderer. With a single CPU,
	// they would otherwise sit in the run queue ahead of Raft's goroutines.
	runtime.Gosched()
	return write(body)
}
