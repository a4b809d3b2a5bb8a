// Package compat checks that the programs and the data of every release in releases.txt work with
// the working tree. Each release from v0.1.0 on must also run beside it, in one cluster. Run the
// tests with ".ci/run api compat compat-old". docs/contributing/releasing.md lists the checks.
//
// The tests extract each release with git, and build it with today's versions of Raft and
// memberlist. The directory programs has small applications that use only the public API. The tests
// build them with each release and with the working tree, and compare or combine the results.
//
// Only the data in testdata is recorded in advance. It stays what a release wrote, also when the
// dependencies change. testdata/records has one record of the witness of each kind.
package compat
