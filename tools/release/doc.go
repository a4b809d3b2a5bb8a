// Package release checks that the modules are ready to publish. See
// docs/contributing/releasing.md.
package release
