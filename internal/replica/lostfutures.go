package replica

import (
	"reflect"
	"sync"

	"github.com/hashicorp/raft"
)

// Bug (hazard 45): on shutdown, Raft drops any requests still queued in its buffered channels.
// Their futures are never resolved, so Future.Error blocks forever.
//
// Workaround: a future stops waiting when its ShutdownCh field is closed. Raft only sets that field
// on the futures it waits for internally, so Await sets it on the rest. The field is exported but
// the types aren't, so this takes reflection. A linter checks that the library only waits for
// futures through Await.

// Await is like f.Error, but returns raft.ErrRaftShutdown if Raft shuts down without resolving f.
func (r *Replica) Await(f raft.Future) error {
	future := reflect.Indirect(reflect.ValueOf(f))
	// A future that failed immediately has no ShutdownCh field, and never blocks.
	if index := shutdownField(future.Type()); index != nil {
		future.FieldByIndex(index).Set(reflect.ValueOf(r.stopped))
	}
	//nolint:forbidigo // this future ends with Raft
	return f.Error()
}

// shutdownFields caches the result of shutdownField for each type of future, because every commit
// needs that reflection lookup.
var shutdownFields sync.Map

// shutdownField returns the index of the ShutdownCh field in the given struct type, or nil.
func shutdownField(future reflect.Type) []int {
	cached, _ := shutdownFields.Load(future)
	if index, ok := cached.([]int); ok {
		return index
	}
	field, _ := future.FieldByName("ShutdownCh")
	shutdownFields.Store(future, field.Index)
	return field.Index
}
