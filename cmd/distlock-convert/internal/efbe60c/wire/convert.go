// Package wire decodes the operations in a log of v0.0.1.
package wire
