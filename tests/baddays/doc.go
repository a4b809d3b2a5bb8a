// Package baddays plays the bad days of a Kubernetes cluster against real processes.
//
// A second cluster is most likely to start when an orchestrator adds pods while the old ones are
// stopped, overloaded or cut off. Each scenario plays one such day with the settings of
// examples/kubernetes. The pods report what they hold, and a checker judges these reports.
//
// The package contains only tests. The short tier tests the checker. The scenarios are behind the
// build tag long, and "make baddays" runs them. README.md explains the model and the verdicts.
package baddays
