package advice

import (
	"slices"
	"strings"
	"time"

	"github.com/godistlock/distlock/internal/bootstrap/protocol"
	"github.com/godistlock/distlock/internal/bootstrap/rules"
	"github.com/godistlock/distlock/internal/bootstrap/witness"
)

// stuckAfter is how long processes that answer each other take at most to bootstrap a cluster.
const stuckAfter = 5 * time.Second

// Process is a snapshot of a process that may be unable to take locks.
type Process struct {
	Clock Clock

	Addr      string // the address that the process announces
	Dir       string // the DataDir, or ""
	Expect    int
	Alone     bool // the process has no Peers and no Discover
	OnlyLocal bool // Peers names other machines, but they cannot reach Addr
	Unreached bool // the process reaches others, but no packet has ever arrived at Addr
	NoFiles   bool // the process has no free file descriptor
	Stalls    bool // there is no leader, and connections open but get no answer

	LeaderAddr string // the address of the leader, if this process has never reached a leader

	HasCluster, Open bool
	ExpectsLogs      bool // missing voters can return with their logs
	DiskHangs        bool
	// it has no leader, and all live processes that it knows have NoVote
	OnlyNoVote bool
	WaitedFor  time.Duration // for how long it has had no link to a leader

	Listed       []string // the addresses of Peers and Discover
	ListsOwnAddr bool     // one of them is an address that it announces
	Rejections   Rejections

	Witness      *witness.Facts // nil without a witness
	WitnessError error          // why the calls of the witness fail, if Witness.Failing is set

	// The remaining fields are needed only while the cluster is not open.
	Founding   protocol.Wait
	Roll       rules.Roll
	GossipSize int
	LiveAddrs  map[string]bool // the addresses at which gossip lists a live process
}

// WaitsForCluster reports whether the process waits for a cluster to open, or for its witness.
// Otherwise it can only wait for a leader.
func (p Process) WaitsForCluster() bool { return !p.Open || p.witnessWait() != witness.NoWait }

// NoCluster says what a process waits for if WaitsForCluster is true.
func (p Process) NoCluster() string {
	rejections := p.rejectionsOutside()
	switch waitsForWitness := p.witnessWait() != witness.NoWait; {
	case len(rejections) > 0 && p.witnessNeedsReform(): // the text of the witness would name Reform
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

// seesTooFew reports whether the process has no cluster, and too few others to found one. That does
// not hold if gossip misses processes that answer, because Reform would leave those out.
func (p Process) seesTooFew() bool {
	needsFounders := !p.HasCluster && !p.witnessDecides()
	return needsFounders && p.GossipSize < p.Expect && p.Roll.Answering() < p.GossipSize
}

// missingAddresses names the listed addresses that a process without a cluster waits for, with
// advice. rejected says that running processes reject this one.
func (p Process) missingAddresses(rejected bool) string {
	roll := p.Roll
	obstacle := p.Roll.Obstacle()
	tooFew := p.seesTooFew()
	if rejected && !roll.HasOtherSecret() && obstacle == rules.UnaccountedAddresses {
		obstacle = rules.NoObstacle // its text would name Reform
	}
	rejected = rejected || roll.HasOtherSecret()
	blocked := obstacle != rules.NoObstacle
	missing := slices.DeleteFunc(roll.Missing(), func(e rules.Entry) bool {
		namedInObstacle := blocked && e.State != rules.Closed
		mayAnswerSoon := e.State == rules.Pending && (!tooFew || p.LiveAddrs[e.Addr])
		return namedInObstacle || mayAnswerSoon
	})

	var named, lookup, remedy, reform string
	if len(missing) > 0 {
		named = "missing: " + entries(missing)
	}
	if tooFew && roll.LookupError != nil && !slices.ContainsFunc(roll.Entries, rules.Entry.IsFailedLookup) {
		lookup, _, _ = strings.Cut(roll.LookupError.Error(), "\n")
	}
	hasOtherRemedy := blocked || rejected
	switch {
	case hasOtherRemedy || p.Alone:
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

// DiskHangs explains why a process neither votes nor leads while a write to dir takes too long.
func DiskHangs(dir string) string {
	return "this process's disk is unresponsive: a write to " + dir + " is taking too long"
}
