// Package containers runs examples/compose and examples/nomad on real Docker engines, through
// updates and crashes. The run script starts the engines, and README.md describes them.
package containers
