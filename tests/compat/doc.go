// Package compat checks that the programs and the data of every release in releases.txt work with
// the working tree. Run it with "make compat". docs/contributing/releasing.md lists the checks.
//
// Nothing is recorded in advance. The tests extract each release with git, and build it. The
// directory programs has small applications that use only the public API. The tests build them with
// each release and with the working tree, and compare or combine the results.
package compat
