// Package advice tells an operator why a process has no cluster that grants locks, and what to do.
// Errors, the log, /readyz and the dashboard all take these sentences from here, so they agree.
//
// The packages below bootstrap decide, and return typed reasons. This package only finds words for
// them, and no decision reads those words. It is pure.
package advice
