// Examples runs the demo: three replicas of an online shop that sell a single product. They
// oversell without locks and stop overselling with them. The demo then kills the leader and pauses
// a lock holder. Finally, it switches to shops with a witness, kills two of the three and starts
// replacements under new names. The last line of output is the result:
//
//	go run ./examples
//
// The demo prints a dashboard URL; pass -duration 10m for more time to explore it. Its code is in
// internal/demo. For a program to copy, see the service directory.
package main

import (
	"os"

	"github.com/godistlock/distlock/examples/internal/demo"
)

func main() {
	os.Exit(demo.Main())
}
