package main

import (
	"database/sql"
	"log"
	"os"

	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/godistlock/distlock"
)

// addWitness is what docs/deploying.md adds to examples/service. lab/prepare inserts the call.
func addWitness(cfg *distlock.Config) {
	pool, err := sql.Open("pgx", os.Getenv("SHOP_DSN"))
	if err != nil {
		log.Fatal(err)
	}
	cfg.Witness = distlock.SQLWitness{DB: pool, Dialect: distlock.Postgres}
}
