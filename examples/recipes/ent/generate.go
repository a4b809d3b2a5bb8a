//go:build entgen

// Generate writes the tests' ent client to ./ent, which git ignores.
package main

import (
	"log"

	"entgo.io/ent/entc"
	"entgo.io/ent/entc/gen"
)

func main() {
	const pkg = "github.com/godistlock/distlock/examples/recipes/ent/ent"
	if err := entc.Generate("./schema", &gen.Config{Target: "ent", Package: pkg}); err != nil {
		log.Fatal(err)
	}
}
