// Package rules holds the decisions that keep a group at one cluster without a witness. It is pure:
// package bootstrap gathers the facts, with the time, and carries the results out. Package
// advice turns the results into sentences.
//
// The member decides whether its cluster has ended:
//
//   - member.go has its states, and says when it probes the voters.
//   - liveness.go judges the answer of one server, and survey.go those of all members.
//   - reform.go checks an operator's assurance that members have stopped.
//
// The leader decides whether its cluster may grant locks:
//
//   - rollcall.go turns the answers of the listed addresses into a Roll, and roll.go says whether
//     that passes. A process that founds a cluster uses them too.
//   - grace.go has its states, and says how long it waits before the first grant.
//   - meeting.go says which of two clusters ends.
//
// Every process decides in service.go whether another one belongs to its service.
//
// A process that is not ready decides in startup.go whether its application may start.
//
// All learn about other processes from one kind of result, the Answer in answer.go.
package rules
