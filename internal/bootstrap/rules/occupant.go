package rules

import (
	"slices"

	"github.com/godistlock/distlock/internal/wire"
)

// A process dials addresses at which its group has run: from its memory, its DataDir and the record
// of the witness. But a platform gives a free address to any service, also to a copy of this one
// with the same Group and secret. So an old address says where to look, and never who belongs.

// Occupant is what a process knows of another one, which has answered a dial with the same Group.
type Occupant struct {
	Listed       bool // Peers or Discover gives its address now
	KnownCluster bool // its cluster is this process's, an earlier one, or the one in the record
	KnownProcess bool // gossip lists its instance, or its server is remembered
	InConflict   bool // gossip has seen its cluster beside this one
	HasCluster   bool

	RememberedName bool // it has the name of the server that is remembered at its address
	RecordedName   bool // it has the name that the record gives for its address

	// These describe the process that has dialed.
	HasWitness  bool
	UnknownList bool // one of its lookups has never worked, so any address may be listed
	FixedList   bool // it lists only fixed addresses, or has neither Peers nor Discover
}

// Relation says how a process treats the occupant of an address.
type Relation uint8

// The relations.
const (
	Unrelated Relation = iota // only the address connects the two, so the occupant is ignored
	Rival                     // it forbids a takeover and Reform, but gossip does not seek it
	Related                   // it belongs to this deployment
)

// Relation judges o.
func (o Occupant) Relation() Relation {
	isKnown := o.KnownCluster || o.KnownProcess
	switch {
	case o.Listed, isKnown, o.hasRestartedInPlace():
		return Related
	case o.InConflict, o.UnknownList:
		return Rival
	}
	return Unrelated
}

// hasRestartedInPlace reports whether the name of o shows that it belongs. Two copies of a service
// can have the same names, so a name counts only where nothing better would find a restarted
// process.
func (o Occupant) hasRestartedInPlace() bool {
	switch {
	case !o.FixedList: // the list would have it
		return false
	case o.HasWitness: // the record may be older than the cluster that runs on these machines
		return o.RecordedName
	}
	return o.RememberedName && !o.HasCluster
}

// Relations has the Relation to each process that has identified itself, by its address.
type Relations map[string]Relation

// Relevant returns those answers to an inquiry whose Statement counts. A process without a cluster
// always does, because it forbids nothing, and may have a proof of death.
func (r Relations) Relevant(answers []Answer) []Answer {
	return slices.DeleteFunc(slices.Clone(answers), func(a Answer) bool {
		isOtherService := r[a.Addr] == Unrelated && !a.Welcome.Cluster.IsZero()
		return a.Outcome != Accepted || isOtherService
	})
}

// Successor returns a process of this service that may hold locks in another cluster than ended.
func (r Relations) Successor(answers []Answer, ended wire.UUID) (name string, found bool) {
	for _, a := range answers {
		if p := a.Process(); p.HeldFor > 0 && p.Cluster != ended && r[a.Addr] != Unrelated {
			return p.Name, true
		}
	}
	return "", false
}
