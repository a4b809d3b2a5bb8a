package dashboard

import (
	"bytes"
	"errors"
	"io"
	"runtime"
	"sync"
	"time"
)

// maxRenderWait keeps a request below a second, together with the 700 ms of Handler.Overview.
const maxRenderWait = 250 * time.Millisecond

var errBusy = errors.New("too many requests; try again")

// renderer encodes one answer at a time, so a flood of requests leaves CPU time for Raft.
type renderer struct {
	makeSlot sync.Once
	slot     chan struct{}
}

// render sends the output of write to w. A slow client delays no other one.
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
	case r.slot <- struct{}{}: // a free slot must not race with the timer
	default:
		select {
		case r.slot <- struct{}{}:
		case <-time.After(maxRenderWait):
			return errBusy
		}
	}
	defer func() { <-r.slot }()
	// With one processor, the other requests would otherwise wait in the scheduler, ahead of Raft.
	runtime.Gosched()
	return write(body)
}
