package world

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/base"
)

// Table is a witness that behaves like a table in a database: it can be dropped, and another schema
// can have one of the same name. It is safe for concurrent use.
type Table struct {
	mu     sync.Mutex // guards the fields below
	rows   map[string]row
	writes int
}

type row struct {
	record  []byte
	version string
}

// NewTable returns an empty Table.
func NewTable() *Table { return &Table{rows: map[string]row{}} }

// Delete deletes one record.
func (t *Table) Delete(name string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.rows, name)
}

// Drop deletes all records. Their versions are never reused.
func (t *Table) Drop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	clear(t.rows)
}

// Load implements distlock.Witness.
func (t *Table) Load(ctx context.Context, group string) (record []byte, version string, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	base.ReportTime(ctx, time.Now(), 0)
	r := t.rows[group]
	return slices.Clone(r.record), r.version, ctx.Err()
}

// Swap implements distlock.Witness.
func (t *Table) Swap(ctx context.Context, group, version string, record []byte) (next string, swapped bool, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if ctx.Err() != nil || t.rows[group].version != version {
		return "", false, ctx.Err()
	}
	base.ReportTime(ctx, time.Now(), 0)
	t.writes++
	next = strconv.Itoa(t.writes)
	t.rows[group] = row{slices.Clone(record), next}
	return next, true, nil
}

// NamesakeRemedy is the advice that the result of Table.Beside gives for its namesake.
const NamesakeRemedy = "use the old table"

// Beside returns a witness that uses t, and reports the records of namesake as SQLWitness does.
func (t *Table) Beside(namesake *Table) distlock.Witness { return tableBeside{t, namesake} }

type tableBeside struct {
	*Table
	namesake *Table
}

func (t tableBeside) Load(ctx context.Context, group string) (record []byte, version string, err error) {
	if found := base.NamesakeRecords(ctx); found != nil {
		if other, version, _ := t.namesake.Load(ctx, group); version != "" {
			found(other, NamesakeRemedy)
		}
	}
	return t.Table.Load(ctx, group)
}
