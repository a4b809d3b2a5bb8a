// Package nodetest starts complete nodes for testing their component packages. It imports those
// packages, so only external test packages such as peers_test can use it.
package nodetest
