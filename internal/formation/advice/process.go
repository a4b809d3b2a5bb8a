package advice

import (
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/formation/protocol"
	"github.com/godistlock/distlock/internal/formation/rules"
	"github.com/godistlock/distlock/internal/formation/witness/record"
)

// stuckAfter is the longest that mutually reachable processes should take to bootstrap a cluster.
const stuckAfter = 5 * time.Second

// Process is a snapshot of a process that may be unable to acquire locks.
type Process struct {
	Clock Clock

	Addr      string // the advertised address
	Dir       string // the DataDir, or ""
	Expect    int
	NoSeeds   bool // neither Peers nor Discover is set
	OnlyLocal bool // Addr is a loopback address, although Peers names other machines
	Unreached bool // the process reaches others, but no packet has ever arrived at Addr
	NoFiles   bool // the process is out of file descriptors
	Stalls    bool // there is no leader, and connections open but then hang

	LeaderAddr string // the leader's reported address; only set until we first reach a leader

	HasCluster, Open bool
	ExpectsLogs      bool // missing voters have a DataDir, so they can return with their logs
	DiskHangs        bool
	// OnlyNoVote means that there is no leader, and every known live process has NoVote.
	OnlyNoVote bool
	WaitedFor  time.Duration // how long the process has had no connection to a leader

	Listed       []string // the seed list, from Peers and Discover
	ListsOwnAddr bool     // the seed list includes an address that the process advertises
	Rejections   Rejections

	Witness      *record.Facts // nil without a witness
	WitnessError error         // why witness calls are failing, if Witness.Failing is set

	// The remaining fields are only needed until the cluster has formed.
	Founding   protocol.JoinStatus
	Roll       rules.Roll
	GossipSize int
	LiveAddrs  map[string]bool // addresses that have a live process, according to gossip
}

// WaitsForCluster reports whether the process is waiting for a cluster to form or for its witness.
// If not, the only thing it can be waiting for is a leader.
func (p Process) WaitsForCluster() bool { return !p.Open || p.witnessWait() != record.NoWait }

// NoCluster explains what the process is waiting for when WaitsForCluster is true.
func (p Process) NoCluster() string {
	rejections := p.rejectionsOutside()
	switch waitsForWitness := p.witnessWait() != record.NoWait; {
	// Report only the rejections. The witness message would suggest Reform, which is unsafe while
	// other processes are still running.
	case len(rejections) > 0 && p.witnessNeedsReform():
		return rejections.advice()
	case waitsForWitness && p.OnlyLocal:
		return join(p.witnessText(), p.wrongAddress())
	case waitsForWitness:
		return join(rejections.advice(), p.witnessText(), p.NetworkFault())
	}
	founding := Founding(p.Founding)
	if p.OnlyNoVote && p.Founding.Cause == protocol.TooFewProcesses {
		founding = join(founding, "the processes that it sees all have NoVote, so start one without NoVote")
	}
	return join(rejections.advice(), founding, p.NetworkFault(), p.missingAddresses(len(rejections) > 0))
}

// seesTooFew reports whether the process has no cluster and sees too few peers to bootstrap one. If
// so, the operator is advised to call Reform, which builds a cluster from only the processes that
// gossip knows. To avoid leaving running peers out, seesTooFew returns false if more of them
// responded to our probes of the seed addresses than gossip knows about.
func (p Process) seesTooFew() bool {
	needsFounders := !p.HasCluster && !p.witnessDecides()
	return needsFounders && p.GossipSize < p.Expect && p.Roll.Answering() < p.GossipSize
}

// mayListAnotherService reports whether the process could start a cluster if the listed processes
// of other groups turned out to be another service's. One that sees too few peers without them is
// more likely to have the wrong Group itself, and Reform would start a second cluster.
func (p Process) mayListAnotherService() bool {
	return awaitsOnlyOtherGroups(p.Roll) && !p.seesTooFew()
}

// missingAddresses returns a message that lists the seed addresses that a process with no cluster
// is waiting for, and says what to do about them. The caller sets rejected if running processes are
// rejecting this one.
func (p Process) missingAddresses(rejected bool) string {
	roll := p.Roll
	obstacle := p.Roll.Blocker()
	tooFew := p.seesTooFew()
	explainsRejection := roll.HasOtherSecret() || p.mayListAnotherService()
	if rejected && !explainsRejection && obstacle == rules.UnaccountedAddresses {
		obstacle = rules.NoBlocker // don't suggest Reform while running processes reject us
	}
	rejected = rejected || roll.HasOtherSecret()
	blocked := obstacle != rules.NoBlocker
	missing := slices.DeleteFunc(roll.Missing(), func(e rules.Entry) bool {
		namedInObstacle := blocked && e.State != rules.Closed
		mayAnswerSoon := e.State == rules.Pending && (!tooFew || p.LiveAddrs[e.Addr])
		return namedInObstacle || mayAnswerSoon
	})

	var named, lookup, remedy, reform string
	if len(missing) > 0 {
		named = "missing: " + entries(missing)
	}
	if tooFew && obstacle != rules.UnaccountedAddresses { // Obstacle includes it
		lookup = unlistedLookupError(roll)
	}
	hasOtherRemedy := blocked || rejected
	switch {
	case hasOtherRemedy || p.NoSeeds:
	case len(missing) > 0:
		remedy = "check that Peers is correct, that the missing processes are running, " +
			"and that the port is open for TCP and UDP between all processes"
	case tooFew && roll.AllPresent() && len(roll.Entries)+1 < p.Expect:
		remedy = "Peers and Discover list no more processes: check them, start more, or lower Expect"
	}
	if !hasOtherRemedy && tooFew {
		reform = lastResort(p.WaitedFor, "to start without the missing processes, confirm with Reform that they have stopped")
	}
	return join(named, lookup, Obstacle(obstacle, roll, p.WaitedFor), remedy, reform)
}

// DiskHangs explains that a process can't vote or lead because a write to dir is taking too long.
func DiskHangs(dir string) string {
	return "this process's disk is unresponsive: a write to " + dir + " is taking too long"
}
