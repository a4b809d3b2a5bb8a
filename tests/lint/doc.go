// Package lint has the tests of the repository's own rules: imports, sizes, comments and documents.
package lint
