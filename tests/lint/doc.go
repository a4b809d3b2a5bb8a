// Package lint enforces the repository's own rules for imports, comments and documentation.
package lint
