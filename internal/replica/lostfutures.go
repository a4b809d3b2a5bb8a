package replica

import (
	"reflect"
	"sync"

	"github.com/hashicorp/raft"
)

// Fault (hazard 45): at its shutdown, Raft drops the requests that wait in its buffered channels.
// Their futures never get an answer, so Future.Error blocks forever.
//
// Repair: a future stops waiting when the channel in its field ShutdownCh is closed. Raft sets that
// field only in the futures that it waits for itself, so Await sets it in the others. The field is
// exported, but the types that have it are not, so Await needs reflection. The linter checks that
// the library waits for futures only with Await.

// Await is like f.Error, but returns raft.ErrRaftShutdown if Raft stops without an answer.
func (r *Replica) Await(f raft.Future) error {
	future := reflect.Indirect(reflect.ValueOf(f))
	// A future that has failed from the start has no such field.
	if index := shutdownField(future.Type()); index != nil {
		future.FieldByIndex(index).Set(reflect.ValueOf(r.stopped))
	}
	//nolint:forbidigo // this future ends with Raft
	return f.Error()
}

// shutdownFields caches the results of shutdownField, because each commit needs one.
var shutdownFields sync.Map

// shutdownField returns the index of the field ShutdownCh in the struct future, or nil.
func shutdownField(future reflect.Type) []int {
	cached, _ := shutdownFields.Load(future)
	if index, ok := cached.([]int); ok {
		return index
	}
	field, _ := future.FieldByName("ShutdownCh")
	shutdownFields.Store(future, field.Index)
	return field.Index
}
