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
// cluster is its own, and the process stops. See tests/model/namesake.pml.
//
// The process asks when it first misses the record, so that it fails fast and creates no second
// one. It asks again just before it starts a cluster, in case the servers were unreachable. It
// doesn't ask in between, because the search is costly and a tenant logs every wrong secret.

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

// checkNamesakes stops the node if its cluster is running under a namesake. It only returns nil if
// the process may go on.
func (w *Witness) checkNamesakes(f witness.Facts) error {
	if !f.MayHaveNamesake() {
		return nil
	}
	all, err := w.loadNamesakes()
	if err != nil {
		return err
	}
	own, found := w.host.FindNamesake(all)
	if !found {
		w.hasSoughtNamesakes = true
		return nil
	}
	err = fmt.Errorf("%w Config.Witness: its table has no record, but a cluster with this Group and secret is running with the table in another schema, "+
		"as after a change of search_path; %s; if that cluster belongs to a test or a tenant, give each its own Group or Secret", base.ErrInvalid, own.remedy)
	w.node.Fail(err)
	return err
}

// loadNamesakes reads the record again, and returns the namesakes that the store reports.
func (w *Witness) loadNamesakes() ([]Namesake, error) {
	if err := w.awaitCallSlot(w.ctx); err != nil {
		return nil, err
	}
	var all []Namesake
	c, _ := w.newCall(loadCall)
	c.ctx = withNamesakes(c.ctx, &all)
	c.limits.Wait = c.limits.Lifetime // the search takes longer than a read, and can't finish late
	w.client.load(c, w.replyHandler(c))
	if err := w.await(w.ctx, c, nil); err != nil {
		return nil, err
	}
	return all, w.host.Reconcile(w.ctx, w.Facts())
}
