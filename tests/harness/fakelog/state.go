package fakelog

import (
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
	"github.com/hashicorp/raft"
)

// StateWithName returns a state machine in which server is bound to name.
func StateWithName(server wire.UUID, name string) *raftfsm.FSM {
	fsm := raftfsm.New()
	e := raftfsm.Entry{Version: raftfsm.Version, Term: 1, Commands: []raftfsm.Command{raftfsm.Bind{Server: server, Name: name}}}
	fsm.Apply(&raft.Log{Type: raft.LogCommand, Index: 1, Term: 1, Data: e.Encode()})
	return fsm
}
