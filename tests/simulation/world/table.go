package world

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/base"
)

// Table is a witness that behaves like a table in a database: it can be dropped. It is safe
// for concurrent use.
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
