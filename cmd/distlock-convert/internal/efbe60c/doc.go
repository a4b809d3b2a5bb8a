// Package efbe60c holds, in its subdirectories, the code with which v0.0.1 read a DataDir. It has
// the name of that release's commit.
//
// A log has requests, not their results, and today's state machine serves queues and ends sessions
// in another order. It would give the same log other holders and fences. So the converter replays
// the log with a copy of the state machine that wrote it.
//
// The files that are marked as generated come from the packages of the same names in that commit,
// without the declarations that the converter does not reach. They must never change. In each
// package, the file convert.go is the converter's own.
package efbe60c
