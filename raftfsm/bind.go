package raftfsm

import (
	"fmt"
	"slices"

	"github.com/godistlock/distlock/internal/wire"
)

// bind records which certificate name a server ID belongs to, unless the ID is already bound to a
// name.
func (m *machine) bind(c Bind) Reply {
	old := m.bindings
	if old == nil {
		old = &Bindings{}
	}
	at, bound := old.find(c.Server)
	switch {
	case c.Server.IsZero() || c.Name == "":
		return Reply{Code: wire.CodeInvalid, Text: "a binding needs a server UUID and a name"}
	case bound && old.all[at].Name == c.Name:
		return Reply{}
	case bound:
		return Reply{Code: wire.CodeHeld, Text: fmt.Sprintf("server %v is bound to the name %q", c.Server, old.all[at].Name)}
	case len(old.all) >= MaxBindings:
		return Reply{Code: wire.CodeLimit, Text: fmt.Sprintf("%d servers are bound to names, which is the limit", MaxBindings)}
	}
	m.bindings = &Bindings{slices.Insert(slices.Clone(old.all), at, Binding(c))}
	return Reply{}
}

// unbind removes the binding between a server ID and its certificate name.
func (m *machine) unbind(c Unbind) Reply {
	if m.bindings == nil || c.Term != m.term {
		return Reply{Code: wire.CodeStale}
	}
	at, bound := m.bindings.find(c.Server)
	switch {
	case !bound:
		return Reply{Code: wire.CodeStale}
	case len(m.bindings.all) == 1:
		m.bindings = nil
	default:
		m.bindings = &Bindings{slices.Delete(slices.Clone(m.bindings.all), at, at+1)}
	}
	return Reply{}
}
