// Package compat checks that the latest release's programs and processes, and the data of every
// release in releases.txt, work with the working tree. Run the tests with ".ci/run api compat".
// docs/contributing/releasing.md lists the checks.
//
// The tests extract each release with git and build it with the current versions of Raft and
// memberlist. The programs directory contains small applications that use only the public API. The
// tests build them with each release and with the working tree, and compare or combine the results.
//
// Only the data in testdata is recorded in advance. It preserves exactly what each release wrote,
// even when dependencies change, and lets TestStoredData check every release without building one.
// testdata/records contains one witness record of each kind, and a page of locks.
package compat
