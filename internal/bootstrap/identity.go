package bootstrap

import (
	"maps"
	"time"

	"github.com/godistlock/distlock/internal/bootstrap/protocol"
	"github.com/godistlock/distlock/internal/replica/store"
	"github.com/godistlock/distlock/internal/wire"
)

// storeEvery is the minimum interval between writes of the peers' addresses to the identity file.
// Each write blocks the driver loop, and a rollout changes many addresses.
const storeEvery = 5 * time.Second

// storeBackoff is the extra delay after a failed write, because a failing disk is often slow too.
const storeBackoff = time.Minute

// restoreIdentity loads the stored identity or creates a new server ID.
//
// Invariant: without a DataDir, every start gets a new server ID. A server that came back with its
// old ID but without its log could vote twice in a term.
func (dr *Driver) restoreIdentity() (protocol.Saved, error) {
	var saved protocol.Saved
	if len(dr.stored.Bootstrap) > 0 {
		r := wire.NewStrictReader(dr.stored.Bootstrap)
		saved = protocol.DecodeSaved(r)
		if err := r.End(); err != nil {
			return saved, err
		}
	}
	if saved.Server.IsZero() {
		saved.Server = wire.NewStampedUUID()
	}
	// We have no cluster, so any Raft files in the DataDir are left over from an interrupted deletion.
	// Finish it.
	if dr.cfg.Dir != "" && saved.Cluster.IsZero() && store.HasLeftovers(dr.cfg.Dir) {
		if err := store.Wipe(dr.cfg.Dir); err != nil {
			return saved, err
		}
	}
	dr.identity.Restore(IDs{Server: saved.Server, Cluster: saved.Cluster, Open: saved.Open})
	if saved.Expect > 0 { // only an operator's Reform sets Expect
		dr.identity.setReformConfirmed(true)
	}
	dr.ended.Add(dr.stored.EndedClusters...)
	dr.peers.LearnPeers(dr.stored.Peers)
	return saved, nil
}

// saveIdentity publishes this process's IDs. With a DataDir, it also persists them along with the
// bootstrap protocol's state.
func (dr *Driver) saveIdentity(saved protocol.Saved) error {
	dr.identity.set(saved.Server, saved.Cluster)
	if dr.cfg.Dir == "" {
		return nil
	}
	w := wire.NewWriter()
	saved.Encode(w)
	ident := dr.stored
	ident.Server = saved.Server
	ident.Cluster = saved.Cluster
	ident.Bootstrap = w.Bytes()
	ident.Peers = dr.peers.KnownServers()
	ident.EndedClusters = dr.ended.Latest(store.MaxEndedClusters)
	return dr.store(ident)
}

// storeAddresses updates the known servers' addresses in the identity file if they have changed.
// Without these updates, every stored address might be stale by the time this process restarts. It
// runs on the driver loop.
func (dr *Driver) storeAddresses() {
	if dr.cfg.Dir == "" || dr.stored.Server.IsZero() || time.Since(dr.storedAt) < storeEvery {
		return
	}
	known := dr.peers.KnownServers()
	if maps.Equal(known, dr.stored.Peers) && dr.stored.Name == dr.cfg.Name {
		return
	}
	ident := dr.stored // copy the stored identity, so that only Peers changes
	ident.Peers = known
	dr.storedAt = time.Now()
	if err := dr.store(ident); err != nil { // not fatal: the previous file is still there
		if dr.warnings.Allow(time.Now(), "addresses") {
			dr.cfg.Logger.Warn("the addresses of the other servers cannot be stored; this process will retry; "+
				"if this persists, check that DataDir is writable and has free space", "error", err)
		}
		dr.storedAt = time.Now().Add(storeBackoff)
	}
}

// store writes the identity file. It runs on the driver loop.
func (dr *Driver) store(ident store.Identity) error {
	ident.Name = dr.cfg.Name
	if err := store.SaveIdentity(dr.cfg.Dir, ident); err != nil {
		return err
	}
	dr.stored, dr.storedAt = ident, time.Now()
	return nil
}
