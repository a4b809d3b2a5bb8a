// Package wire decodes the operations in a v0.0.1 log.
package wire
