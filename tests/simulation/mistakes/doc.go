// Package mistakes tests that a bad release stalls or keeps locking, and that it can be rolled
// back. TestVirtualMistakes deploys a plausible mistake in each setting to a model of the shipped
// Deployment, both as an update and as a first install, and then deploys the correct release.
//
//	mistakes_test.go    the table of cells, and how one cell runs
//	settings_test.go    the mistakes
//	rule_test.go        what a mistake is allowed to cost, and the exceptions
//	deployment_test.go  the Deployment and ReplicaSet controllers
//	pod_test.go         the kubelet, which runs and probes a pod
//	site_test.go        the nodes, network, DNS and API server
//	shop_test.go        the application, which reports when its locks are disrupted
//
// See docs/contributing/testing.md for how to run the full table.
package mistakes
