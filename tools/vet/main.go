// Vet runs the "go vet" analyzers without compiling anything. For another GOOS or GOARCH,
// "go vet" first compiles the standard library and all dependencies, which takes minutes.
package main

import (
	"golang.org/x/tools/go/analysis/multichecker"
	"golang.org/x/tools/go/analysis/suite/vet"
)

func main() { multichecker.Main(vet.Suite...) }
