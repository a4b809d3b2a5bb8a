package distlock

import "context"

// Witness stores one record of a few KiB for each group, outside the cluster. With it, a cluster in
// memory recovers by itself from any loss of processes. Lock calls never use it. [SQLWitness] keeps
// the record in a database, and [github.com/godistlock/distlock/contrib/kubewitness] in a
// Kubernetes Lease.
//
// Both calls must be linearizable, so they must not read a cache or a replica. They must be safe
// for concurrent use, should return when ctx ends, and must fail if it has ended before.
// distlocktest.CheckWitness tests these rules.
//
// The record is UTF-8 text of at most 16 KiB. Failed calls are repeated, but an error of the first
// calls that matches ErrInvalid stops the Cluster. A slow call may still run when the next begins.
//
// Swap may report success only for a write that no failover of the store can lose, because the
// cluster grants locks on that answer. Load may show a write that is lost later.
//
// If the process may not write, Swap should fail also for an outdated version. Each new process
// tries such a swap, so that an update to an account that can only read stalls.
type Witness interface {
	// Load returns the record and its version. The version is "" if there is no record.
	Load(ctx context.Context, group string) (record []byte, version string, err error)
	// Swap stores record if the stored version is still version, which is "" for the first record. A
	// version never repeats, also after a record was deleted or a failover has lost a write. After an
	// error the outcome is unknown.
	Swap(ctx context.Context, group, version string, record []byte) (next string, swapped bool, err error)
}

// Platform tells whether a process has ended, so that a takeover need not wait for WitnessTimeout.
// [github.com/godistlock/distlock/contrib/kubewitness/incluster] sets one for Kubernetes.
//
// The cluster believes Gone only about a process that does not answer, after the leader has missed
// two heartbeats. If that process still runs and leads, a lock can have two holders, and only the
// fences tell them apart. A wrong answer does no harm once the process has been cut off from the
// Witness for WitnessTimeout, which is up to three minutes unless you set it.
//
// On Kubernetes, a pod that does not exist counts as ended. So no person or controller may delete a
// pod that may still run by force, or delete its Node, until the node has been cut off for that
// time. Check for tools that set the taint node.kubernetes.io/out-of-service, and for storage
// controllers that force pods off a node. Kubernetes' own eviction is safe, unless the pod's
// terminationGracePeriodSeconds is 0.
//
// Both calls must be safe for concurrent use, and should return when ctx ends. Failed calls are
// logged and repeated, and never delay a start. The first call comes when the record exists.
//
// A Platform may also have the method Zone() string, which is called after Self has succeeded. It
// returns the zone of the machine, or "". See Config.Zone for its effect.
type Platform interface {
	// Self returns an ID that no other process ever has, and the name of this process's machine. Both
	// are UTF-8 and not empty. The ID has at most 512 bytes, and the name at most 253.
	Self(ctx context.Context) (id, machine string, err error)
	// Gone reports whether that process has ended. It returns false if it cannot tell.
	Gone(ctx context.Context, id string) (bool, error)
}
