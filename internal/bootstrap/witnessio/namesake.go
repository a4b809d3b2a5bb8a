package witnessio

import (
	"context"
	"fmt"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/bootstrap/witness"
)

// After a change of PostgreSQL's search_path, a new process finds no record, while its cluster goes
// on using the table in the old schema. Tenants and tests look the same from the database, so the
// process asks the servers in the other table's record. If one accepts its Group and secret, that
// cluster is its own, and the process stops before it creates a second record.

// maxNamesakes limits how many other records' servers a process dials.
const maxNamesakes = 16

// Namesake is a record for the same group that the store keeps in another place.
type Namesake struct {
	witness.Record
	remedy string
}

// withNamesakes returns a context for a Load that collects the namesakes that name a cluster.
func withNamesakes(ctx context.Context, all *[]Namesake) context.Context {
	return base.WithNamesakeRecords(ctx, func(data []byte, remedy string) {
		if r, err := witness.Decode(data); err == nil && !r.Vacant() && len(*all) < maxNamesakes {
			*all = append(*all, Namesake{Record: r, remedy: remedy})
		}
	})
}

// checkNamesakes stops the node if a namesake from the last read belongs to this service.
func (w *Witness) checkNamesakes() error {
	w.mu.Lock()
	all := w.calls.namesakes
	w.mu.Unlock()
	if len(all) == 0 {
		return nil
	}
	own, found := w.host.FindNamesake(all)
	if !found {
		return nil
	}
	err := fmt.Errorf("%w Config.Witness: its table has no record, but a cluster with this Group and secret is running with the table in another schema, "+
		"as after a change of search_path; %s; if that cluster belongs to a test or a tenant, give each its own Group or Secret", base.ErrInvalid, own.remedy)
	w.node.Fail(err)
	return err
}
