package world

import (
	"github.com/hashicorp/raft"

	"github.com/godistlock/distlock/internal/harness/fixture"
	"github.com/godistlock/distlock/internal/replica/store"
)

// mortalLog is the log of a process that appends nothing after its crash. A simulation ends a
// crashed process with Close, during which an only voter would go on committing.
type mortalLog struct {
	store.Store
	process *Instance
}

func (l mortalLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

func (l mortalLog) StoreLogs(entries []*raft.Log) error {
	if l.process.Stopped() {
		return fixture.ErrDisk
	}
	return l.Store.StoreLogs(entries)
}

// mortalIn returns a hook for the log that applies wrap, which may be nil, and then mortalLog.
func mortalIn(process *Instance, wrap func(store.Store) store.Store) func(store.Store) store.Store {
	return func(log store.Store) store.Store {
		if wrap != nil {
			log = wrap(log)
		}
		return mortalLog{log, process}
	}
}

// SkipSync disables fsync in a durable store, because virtual time stops during system calls.
func SkipSync(s store.Store) store.Store {
	if b, ok := s.(interface{ SkipSync() }); ok {
		b.SkipSync()
	}
	return s
}
