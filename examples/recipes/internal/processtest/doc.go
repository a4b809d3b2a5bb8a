// Package processtest runs the mutex and renewal recipes in three real processes, through network
// stalls, partitions and a rolling restart. It lives here because tests/process can't import this
// module.
//
// The package contains only tests, which use loopback and take about three minutes:
//
//	go -C examples/recipes test -tags long ./internal/processtest
package processtest
