// Package release has the tests that keep the modules ready to publish. See
// docs/contributing/releasing.md.
package release
