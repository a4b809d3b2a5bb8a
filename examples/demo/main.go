// Demo is the same program as its parent directory, examples, and takes the same flags:
//
//	go run ./examples/demo
package main

import (
	"os"

	"github.com/godistlock/distlock/examples/internal/demo"
)

func main() {
	os.Exit(demo.Main())
}
