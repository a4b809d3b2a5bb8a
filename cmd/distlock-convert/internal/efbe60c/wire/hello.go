// Code generated from internal/wire/hello.go of commit efbe60c. DO NOT EDIT.

package wire

// Kind is the header byte that routes a stream of the one port.
type Kind uint8
