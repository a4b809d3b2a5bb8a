package distlocktest

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/base"
)

var (
	errWitnessDown = errors.New("distlocktest: the witness is down")
	errReplyLost   = errors.New("distlocktest: the reply of the witness was lost")
)

// Witness is an in-memory distlock.Witness that can be made to fail, hang or drop replies. It works
// in real time or in a synctest bubble, and is safe for concurrent use.
//
// If a fault lasts for Config.WitnessTimeout, the cluster pauses, and holders lose their locks
// within another SessionTTL. Calls that acquire a long Detached lock or Cooldown wait during any
// fault, because the witness must store them.
type Witness struct {
	mu       sync.Mutex // guards the fields below
	records  map[string]witnessRecord
	versions int
	calls    int
	fault    witnessFault
	changed  chan struct{} // closed when fault changes; nil if no call is hanging
}

type witnessRecord struct {
	data    []byte
	version string
}

type witnessFault uint8

const (
	working witnessFault = iota
	failing
	hanging
	losingReplies
)

// NewWitness returns an empty Witness. Use it as Config.Witness in every process.
func NewWitness() *Witness { return &Witness{records: make(map[string]witnessRecord)} }

// Fail makes every call fail immediately until Heal is called.
func (w *Witness) Fail() { w.set(failing) }

// Hang makes every call block until its context is done or Heal is called.
func (w *Witness) Hang() { w.set(hanging) }

// LoseReplies makes Swap take effect but return an error until Heal is called. Load is unaffected.
// The cluster treats this as an outage, because it needs an acknowledged Swap to grant locks.
func (w *Witness) LoseReplies() { w.set(losingReplies) }

// Heal undoes Fail, Hang and LoseReplies.
func (w *Witness) Heal() { w.set(working) }

func (w *Witness) set(f witnessFault) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.changed != nil {
		close(w.changed)
	}
	w.fault = f
	w.changed = nil
}

// Calls returns the number of Load and Swap calls started so far.
func (w *Witness) Calls() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.calls
}

// Load implements distlock.Witness.
func (w *Witness) Load(ctx context.Context, group string) (record []byte, version string, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := w.beginLocked(ctx); err != nil {
		return nil, "", err
	}
	r := w.records[group]
	return slices.Clone(r.data), r.version, nil
}

// Swap implements distlock.Witness.
func (w *Witness) Swap(ctx context.Context, group, version string, record []byte) (next string, swapped bool, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := w.beginLocked(ctx); err != nil {
		return "", false, err
	}
	swapped = w.records[group].version == version
	if swapped {
		w.versions++
		next = strconv.Itoa(w.versions)
		w.records[group] = witnessRecord{slices.Clone(record), next}
	}
	if w.fault == losingReplies {
		return "", false, errReplyLost
	}
	return next, swapped, nil
}

// beginLocked applies the current fault to a call. It releases w.mu while the call hangs.
func (w *Witness) beginLocked(ctx context.Context) error {
	w.calls++
	for w.fault == hanging && ctx.Err() == nil {
		if w.changed == nil {
			w.changed = make(chan struct{})
		}
		changed := w.changed
		w.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
		w.mu.Lock()
	}
	if w.fault == failing {
		return errWitnessDown
	}
	base.ReportTime(ctx, time.Now(), 0)
	return ctx.Err()
}
