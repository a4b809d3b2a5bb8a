//go:build long && unix

package process

import (
	"time"

	"github.com/godistlock/distlock"
	"golang.org/x/sys/unix"
)

// now reads CLOCK_MONOTONIC.
func now() instant {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &ts); err != nil {
		panic(err) // every Unix has this clock
	}
	return instant(ts.Nano())
}

// config is the configuration of a member process.
type config struct {
	Process string        `json:"process"` // the ID of this instance
	Name    string        `json:"name"`
	Bind    string        `json:"bind"`
	Peers   []string      `json:"peers"`
	Expect  int           `json:"expect"`
	Dir     string        `json:"dir"` // "" keeps the log in memory
	TTL     time.Duration `json:"ttl"`
	NoVote  bool          `json:"novote,omitempty"`
	Secret  string        `json:"secret,omitempty"`
	Web     string        `json:"web,omitempty"`   // serve Cluster.Handler here; leave on SIGTERM
	Names   string        `json:"names,omitempty"` // DNS server to use instead of the machine's
	PKI     *pki          `json:"pki,omitempty"`   // instead of Secret
	Files   uint64        `json:"files,omitempty"` // limit of open files; 0 keeps the default
	Brief   bool          `json:"brief,omitempty"` // omit debug logs
	Witness fileWitness   `json:"witness,omitempty"`
}

// load describes background workers that repeatedly take locks and hold them for a while.
type load struct {
	Kinds   bool          `json:"kinds,omitempty"` // take locks of every kind
	Workers int           `json:"workers"`
	Keys    int           `json:"keys"`
	Hold    time.Duration `json:"hold"`
	Rest    time.Duration `json:"rest"`
	Seed    uint64        `json:"seed"`
}

// lockOptions holds the options of a lock request. The zero value is a plain exclusive lock.
type lockOptions struct {
	Also     string        `json:"also,omitempty"` // another key
	Shared   bool          `json:"shared,omitempty"`
	Limit    int           `json:"limit,omitempty"`
	Weight   int           `json:"weight,omitempty"`
	TTL      time.Duration `json:"ttl,omitempty"`
	Detached time.Duration `json:"detached,omitempty"`
	Cooldown time.Duration `json:"cooldown,omitempty"`
}

func (a lockOptions) options() (opts []distlock.LockOption) {
	if a.Shared {
		opts = append(opts, distlock.Shared())
	}
	if a.Limit > 0 {
		opts = append(opts, distlock.Limit(a.Limit), distlock.Weight(a.Weight))
	}
	if a.TTL > 0 {
		opts = append(opts, distlock.TTL(a.TTL))
	}
	if a.Detached > 0 {
		opts = append(opts, distlock.Detached(a.Detached))
	}
	if a.Cooldown > 0 {
		opts = append(opts, distlock.Cooldown(a.Cooldown))
	}
	return opts
}

func (a lockOptions) mode() mode {
	switch {
	case a.Shared:
		return shared
	case a.Limit > 0:
		return units
	}
	return exclusive
}

// command is a request from the test to a process.
type command struct {
	ID uint64 `json:"id"`
	// Do is a case of process.execute. "take" locks and unlocks, and records the grant as a load
	// does. "keep" does the same but never unlocks. "adopt" adopts, then unlocks. "overload" lasts
	// for Timeout.
	Do      string        `json:"do"`
	Key     string        `json:"key,omitempty"`
	Timeout time.Duration `json:"timeout,omitempty"`
	Config  *config       `json:"config,omitempty"`
	Load    *load         `json:"load,omitempty"`
	Options *lockOptions  `json:"ask,omitempty"`    // lock, trylock, take, keep
	Handle  string        `json:"handle,omitempty"` // adopt, release
	Holds   []hold        `json:"holds,omitempty"`  // adopt, release: the previous part
}

// options returns the lock options of c.
func (c command) options() []distlock.LockOption {
	if c.Options == nil {
		return nil
	}
	return c.Options.options()
}

// answer is the reply to a command. With ID 0, it is an unsolicited report of a hold, a loss, the
// result of Leave, or a fault.
type answer struct {
	ID     uint64              `json:"id,omitempty"`
	Error  string              `json:"error,omitempty"`
	Is     []string            `json:"is,omitempty"` // names of the matching sentinel errors
	Fence  uint64              `json:"fence,omitempty"`
	At     instant             `json:"at,omitempty"`
	Status *distlock.Status    `json:"status,omitempty"`
	Locks  []distlock.LockInfo `json:"locks,omitempty"`
	Holds  []hold              `json:"holds,omitempty"`  // one grant, with one hold per key
	Handle string              `json:"handle,omitempty"` // with Holds: for another process to use
	Stats  *distlock.Stats     `json:"stats,omitempty"`
	Used   time.Duration       `json:"used,omitempty"` // processor time since process start
	Text   string              `json:"text,omitempty"` // the dashboard's summary
	Loss   *loss               `json:"loss,omitempty"`
	Left   *left               `json:"left,omitempty"`
	Fault  string              `json:"fault,omitempty"` // an unexpected result from the library
}

// left is the result of Leave after SIGTERM.
type left struct {
	Error string        `json:"error,omitempty"`
	Took  time.Duration `json:"took"`
}

// loss reports the end of a session, detected by watchSession.
type loss struct {
	Process string  `json:"process"`
	Since   instant `json:"since"` // before the lock was granted
	At      instant `json:"at"`
	Cause   string  `json:"cause"`
}
