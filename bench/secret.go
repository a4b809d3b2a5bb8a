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
		err := b.withPair(ctx, store, partSecret, variant{secret: benchSecret}, func(fleets [2]*fleet) error {
			more, err := b.compareLoads(ctx, partSecret, store, fleets)
			rows = append(rows, more...)
			return err
		})
		if err != nil {
			return err
		}
	}
	writeTable(b.out, "With and without a secret, medians of alternating rounds", rows)
	return nil
}

// withPair runs a plain cluster and a cluster with v during measure, which gets them in that order.
func (b *bench) withPair(ctx context.Context, store, part string, v variant, measure func([2]*fleet) error) (err error) {
	var fleets [2]*fleet
	for i, v := range []variant{{}, v} {
		if fleets[i], err = b.startVariant(ctx, store, fmt.Sprint(part, i), v); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, fleets[i].end()) }()
	}
	return measure(fleets)
}

// compareLoads returns a row for each load, with the figures of both clusters and their ratios.
func (b *bench) compareLoads(ctx context.Context, part, store string, fleets [2]*fleet) (rows [][]string, err error) {
	for _, callers := range b.callers {
		for _, from := range b.from {
			b.note("%s: %s, %d callers, taken by the %s", part, store, callers, from)
			var perSecond, p50 [2][]float64
			for round := range b.rounds {
				for turn := range fleets {
					i := (round + turn) % len(fleets) // alternate which cluster goes first
					leader, err := fleets[i].awaitHealthy(ctx)
					if err != nil {
						return nil, err
					}
					r, _, err := b.measureLoad(ctx, fleets[i], leader, callerIndex(from, leader), fmt.Sprintf("%s-%s-%s-%d-%d", part, store, from, callers, i), callers)
					if err != nil {
						return nil, err
					}
					perSecond[i] = append(perSecond[i], r.PerSecond)
					p50[i] = append(p50[i], float64(r.P50))
				}
			}
			plain, other := middle(perSecond[0]), middle(perSecond[1])
			took, takes := middle(p50[0]), middle(p50[1])
			rows = append(rows, []string{
				store, from, fmt.Sprint(callers), fmt.Sprint(b.rounds), grouped(int64(plain)), grouped(int64(other)),
				fmt.Sprintf("%.2f", other/plain),
				short(time.Duration(took)), short(time.Duration(takes)), fmt.Sprintf("%.2f", takes/took),
			})
		}
	}
	return rows, nil
}

func middle(of []float64) float64 {
	return slices.Sorted(slices.Values(of))[len(of)/2]
}
