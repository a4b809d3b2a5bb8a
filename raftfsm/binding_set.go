package raftfsm

import (
	"bytes"
	"slices"

	"github.com/godistlock/distlock/internal/wire"
)

// MaxBindings is the maximum number of server IDs that can be bound to names. It is far above the
// number of current and recently removed members of the Raft configuration.
const MaxBindings = 64

// Binding ties a server ID to a process name for as long as the server is in the Raft
// configuration. Certificates only authenticate names, so without a binding one process could claim
// another server's UUID.
type Binding struct {
	Server wire.UUID
	Name   string
}

// Bindings is an immutable set of bindings, sorted by server. A nil *Bindings is empty.
type Bindings struct{ all []Binding }

// NameOf returns the name that server is bound to, or false if server is not bound.
func (b *Bindings) NameOf(server wire.UUID) (string, bool) {
	if b == nil {
		return "", false
	}
	at, ok := b.find(server)
	if !ok {
		return "", false
	}
	return b.all[at].Name, true
}

// All returns a copy of the bindings.
func (b *Bindings) All() []Binding {
	if b == nil {
		return nil
	}
	return slices.Clone(b.all)
}

func (b *Bindings) find(server wire.UUID) (at int, ok bool) {
	return slices.BinarySearchFunc(b.all, server, func(x Binding, server wire.UUID) int { return bytes.Compare(x.Server[:], server[:]) })
}

func encodeBindings(w *wire.Writer, b *Bindings) {
	if b == nil {
		w.Array(0)
		return
	}
	w.Array(len(b.all))
	for _, x := range b.all {
		w.Array(2)
		w.UUID(x.Server)
		w.String(x.Name)
	}
}

func decodeBindings(r *wire.Reader) *Bindings {
	b := &Bindings{}
	for range r.Array(MaxBindings) {
		if n := r.Array(2); n != 2 {
			r.Fail("a binding with %d fields", n)
		}
		x := Binding{Server: r.UUID(), Name: r.Text(wire.MaxName)}
		last := wire.UUID{}
		if n := len(b.all); n > 0 {
			last = b.all[n-1].Server
		}
		if x.Name == "" || !last.Less(x.Server) {
			r.Fail("server %v, bound to the name %q, out of order", x.Server, x.Name)
		}
		if r.Err() != nil {
			return nil
		}
		b.all = append(b.all, x)
	}
	if len(b.all) == 0 {
		return nil
	}
	return b
}
