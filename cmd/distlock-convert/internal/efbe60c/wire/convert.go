// Package wire decodes the operations in a log of commit efbe60c.
package wire
