package replica

import (
	"github.com/godistlock/distlock/internal/replica/store"
	"github.com/hashicorp/raft"
)

// This file gives package replica_test access to internals.

const MinLog = minLog

var ErrDeposed = errDeposed

func (r *Replica) Store() *store.FailStop { return r.store }

func (r *Replica) Configurations() *store.Configurations { return r.confs }

func (r *Replica) Transport() raft.Transport { return r.transport }

func (r *Replica) Compact() error { return r.compact() }

func (r *Replica) AwaitSnapshot() { r.background.Wait() }

func (r *Replica) SetMaxLog(size int64) {
	r.kept.mu.Lock()
	defer r.kept.mu.Unlock()
	r.kept.limit = size
}
