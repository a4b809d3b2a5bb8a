package demo

import (
	"context"
	"encoding/json"
	"strconv"
)

// record is the witness of the shops. The parent keeps it beside the stock, as a real service keeps
// it in its database with distlock.SQLWitness. All shops are of one group.
type record struct {
	data  []byte
	swaps int
}

func (r *record) version() string {
	if r.swaps == 0 {
		return ""
	}
	return strconv.Itoa(r.swaps)
}

// swap stores data if the record still has this version. It returns the next version, or "".
func (r *record) swap(version string, data []byte) (next string) {
	if version != r.version() {
		return ""
	}
	r.data = data
	r.swaps++
	return r.version()
}

// takeovers returns how often a new cluster has taken over the record.
func (r *record) takeovers() int {
	var fields struct{ Takeovers int }
	_ = json.Unmarshal(r.data, &fields) // without a record there was no takeover
	return fields.Takeovers
}

// witness is the distlock.Witness of a shop. It asks the parent.
type witness struct{ shop *shop }

func (w witness) Load(ctx context.Context, _ string) (data []byte, version string, err error) {
	m, err := w.shop.ask(ctx, message{Verb: verbLoad})
	return m.Record, m.Version, err
}

func (w witness) Swap(ctx context.Context, _, version string, data []byte) (next string, swapped bool, err error) {
	m, err := w.shop.ask(ctx, message{Verb: verbSwap, Version: version, Record: data})
	return m.Version, m.Version != "", err
}
