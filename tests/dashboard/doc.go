// Package dashboard tests what the dashboard and its routes report about whole clusters, in virtual
// time. tests/browser tests the page itself.
//
// These tests import the root package. Beside the unit tests in internal/dashboard, they would make
// Go recompile every package in between.
package dashboard
