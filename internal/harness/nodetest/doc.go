// Package nodetest starts whole nodes for the tests of the packages that a node consists of. It
// imports those packages, so only external test packages such as peers_test can use it.
package nodetest
