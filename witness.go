package distlock

import "context"

// Witness stores a small record for each group outside the cluster, which lets an in-memory cluster
// recover automatically from losing any number of processes. Ordinary locks never use it.
// [SQLWitness] keeps the record in a database, and
// [github.com/godistlock/distlock/contrib/kubewitness] keeps it in a Kubernetes Lease.
//
// Both methods must be linearizable, which rules out caches and read replicas, and safe for
// concurrent use. They should return when ctx is done, and must fail if it already is.
// distlocktest.CheckWitness verifies these requirements.
//
// A missing record may have been deleted while locks were held. Without Peers or Discover, the
// first cluster therefore starts only after WitnessTimeout plus SessionTTL, which is 30s by
// default. If a Platform chooses the timeout, its longest choice applies. This wait happens only
// once, and [Cluster.Reform] ends it early. A process on loopback skips it if Expect is 1, as on
// a laptop or in a test.
//
// Without a DataDir, [Detached] locks and cooldowns of over 30s are stored in the record and in up
// to 2,000 further ones, its pages. The group argument is then a page's name, from "GROUP.locks-1"
// upwards, so keep a separate record for each name. If the Group has over 53 bytes, a hash replaces
// it in those names.
//
// Time in which no cluster runs only shortens a stored lock as far as the hosts' clocks and the
// store's clock agree. SQLWitness and kubewitness report the store's clock. With your own Witness,
// no such time counts. In a program that runs briefly, a lock then only ages while a cluster is
// running.
//
// Each record is at most 16 KiB of UTF-8. Failed calls are retried, except that an error matching
// ErrInvalid from the initial calls stops the Cluster. A slow call may overlap with the next one.
//
// Swap must not report success unless the write will survive any failover of the store, because the
// cluster grants locks based on that result. Load may return a write that is later lost.
//
// Without write permission, Swap should return an error even for a stale version. Every new process
// attempts such a swap, so that a rollout with read-only credentials stalls.
type Witness interface {
	// Load returns the record and its version. The version is "" if there is no record.
	Load(ctx context.Context, group string) (record []byte, version string, err error)
	// Swap stores record if the current version equals version, which is "" for the first write.
	// Versions must never repeat, even after the record is deleted or a failover loses a write. If
	// Swap returns an error, the outcome is unknown.
	Swap(ctx context.Context, group, version string, record []byte) (next string, swapped bool, err error)
}

// Platform reports whether a process has exited, which lets a takeover skip WitnessTimeout.
// [github.com/godistlock/distlock/contrib/kubewitness/incluster] configures one for Kubernetes.
//
// The cluster only trusts Gone for an unresponsive process, and only after the leader has missed
// two heartbeats. If that process is in fact still leading, a lock can have two holders,
// distinguished only by their fencing tokens. A wrong answer is harmless once the process has been
// unable to reach the Witness for WitnessTimeout, which is up to three minutes unless you set it.
//
// On Kubernetes, a pod that no longer exists is considered gone. No person or controller may
// force-delete a pod that might still be running, or delete its Node, until the node has been
// partitioned for that long. Watch out for tools that set the node.kubernetes.io/out-of-service
// taint, and for storage controllers that force pods off a node. Normal eviction is safe unless the
// pod's terminationGracePeriodSeconds is 0.
//
// Both methods must be safe for concurrent use and should return when ctx is done. Failures are
// logged and retried, and never delay startup. Neither is called until the record exists.
//
// A Platform may also implement Zone() string, which is called after Self succeeds and returns the
// machine's zone, or "". See Config.Zone.
type Platform interface {
	// Self returns an ID that no other process will ever share (up to 512 bytes) and the name of this
	// machine (up to 253 bytes). Both must be non-empty UTF-8.
	Self(ctx context.Context) (id, machine string, err error)
	// Gone reports whether the given process has exited. It returns false if it cannot tell.
	Gone(ctx context.Context, id string) (bool, error)
}
