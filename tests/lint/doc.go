// Package lint has the tests of the repository's own rules: imports, comments and documents.
package lint
