//go:build generate

// Generate writes the ent client to ./ent, which git ignores.
package main

import (
	"log"

	"entgo.io/ent/entc"
	"entgo.io/ent/entc/gen"
)

func main() {
	const pkg = "github.com/godistlock/distlock/tests/external/recipes/ent/ent"
	if err := entc.Generate("./schema", &gen.Config{Target: "ent", Package: pkg}); err != nil {
		log.Fatal(err)
	}
}
