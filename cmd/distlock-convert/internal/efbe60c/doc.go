// Package efbe60c and its subpackages contain the code that v0.0.1 used to read a DataDir. It is
// named after that release's commit.
//
// A log records requests, not their results. The current state machine serves queues and closes
// sessions in a different order, so the same log would yield different holders and fencing tokens.
// The converter therefore replays the log with a copy of the state machine that wrote it.
//
// Files marked as generated are copied from the corresponding packages at that commit, minus the
// declarations that the converter doesn't use. They must never change. Each package's convert.go
// belongs to the converter.
package efbe60c
