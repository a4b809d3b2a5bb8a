package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// benchSecret is a dummy secret.
var benchSecret = strings.Repeat("measured", 4)

// secrets compares a cluster with a secret and a cluster without one. Short rounds alternate
// between them, so that other load on the machine affects both equally.
func (b *bench) secrets(ctx context.Context) error {
	rows := [][]string{{"log", "taken by", "callers", "rounds", "pairs/s, no secret", "with a secret", "ratio", "Lock p50, no secret", "with a secret", "ratio"}}
	for _, store := range b.stores {
		more, err := b.secretsOn(ctx, store)
		if err != nil {
			return err
		}
		rows = append(rows, more...)
	}
	writeTable(b.out, "With and without a secret, medians of alternating rounds", rows)
	return nil
}

func (b *bench) secretsOn(ctx context.Context, store string) (rows [][]string, err error) {
	var fleets [2]*fleet // without and with a secret
	defer func() {
		for _, f := range fleets {
			if f != nil {
				err = errors.Join(err, f.end())
			}
		}
	}()
	for i, secret := range []string{"", benchSecret} {
		if fleets[i], err = b.startSecretFleet(ctx, store, fmt.Sprintf("%s%d", partSecret, i), secret); err != nil {
			return nil, err
		}
	}
	for _, callers := range b.callers {
		for _, from := range b.from {
			b.note("secret: %s, %d callers, taken by the %s", store, callers, from)
			var perSecond, p50 [2][]float64
			for round := range b.rounds {
				for turn := range fleets {
					i := (round + turn) % len(fleets) // alternate which cluster goes first
					leader, err := fleets[i].awaitHealthy(ctx)
					if err != nil {
						return nil, err
					}
					r, _, err := b.measureLoad(ctx, fleets[i], leader, callerIndex(from, leader), fmt.Sprintf("%s-%s-%d-%d", store, from, callers, i), callers)
					if err != nil {
						return nil, err
					}
					perSecond[i], p50[i] = append(perSecond[i], r.PerSecond), append(p50[i], float64(r.P50))
				}
			}
			open, closed := middle(perSecond[0]), middle(perSecond[1])
			took, takes := middle(p50[0]), middle(p50[1])
			rows = append(rows, []string{
				store, from, fmt.Sprint(callers), fmt.Sprint(b.rounds), grouped(int64(open)), grouped(int64(closed)),
				fmt.Sprintf("%.2f", closed/open),
				short(time.Duration(took)), short(time.Duration(takes)), fmt.Sprintf("%.2f", takes/took),
			})
		}
	}
	return rows, nil
}

func middle(of []float64) float64 {
	slices.Sort(of)
	return of[len(of)/2]
}
