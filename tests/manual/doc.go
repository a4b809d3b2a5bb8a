// Package manual has the tests that keep the README and the pages true: their links resolve, their
// Go code compiles, their first commands run, and the names and messages that they quote exist.
// Neither pages nor doc comments tell of old releases. The tests do not pin the prose.
//
// A block of Go is a program, declarations or statements. It needs no imports of the packages in
// knownPackages, and statements may use the names in ambient (code_test.go). Code for other
// libraries must be a part of a file recipe_test.go or recipes_test.go below tests/external or
// contrib/internal.
//
// Code of a page or an example that takes a lock must also run in internal/harness/scenario.
package manual
