package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	oldfsm "github.com/godistlock/distlock/cmd/distlock-convert/internal/efbe60c/raftfsm"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// plan says what the new directories contain.
type plan struct {
	dirs []*oldDir
	// cluster is new in each run. Two runs can find different states at one index, so their
	// directories must never form one cluster.
	cluster wire.UUID
	// conf has only the servers whose directories were given. The others return as new members.
	conf     raft.Configuration
	snapshot []byte
	at       position // of the snapshot
	report   string   // the same in each run with the same directories
}

func makePlan(dirs []*oldDir) (*plan, error) {
	newest := slices.MaxFunc(dirs, func(a, b *oldDir) int { return a.last.compare(b.last) })
	if newest.last.index == 0 {
		return nil, errors.New("no directory has a log; pass the voters' directories")
	}
	if err := checkOneCluster(dirs, newest); err != nil {
		return nil, err
	}
	if err := checkMajority(dirs, newest); err != nil {
		return nil, err
	}
	p := &plan{dirs: dirs, cluster: wire.NewUUID(), at: position{newest.last.term, newest.last.index + 1}}
	for _, s := range newest.conf.Servers {
		if hasLog(dirs, s.ID) {
			p.conf.Servers = append(p.conf.Servers, s)
		}
	}
	state, err := oldfsm.Replay(newest.snapshot, newest.tail, p.at.index, p.at.term)
	switch {
	case err != nil:
		return nil, fmt.Errorf("%q: %w", newest.path, err)
	case state.Cluster() == [16]byte{}:
		return nil, errors.New("the cluster never opened, so it has no locks; start its processes with empty directories")
	case state.Cluster() != newest.id.Cluster:
		return nil, fmt.Errorf("%q: its identity and its state belong to different clusters", newest.path)
	}
	p.snapshot = state.Snapshot(p.cluster, p.conf)
	if err := raftfsm.New().Restore(io.NopCloser(bytes.NewReader(p.snapshot))); err != nil {
		return nil, fmt.Errorf("the library rejected the converted state: %w", err)
	}
	p.report = fmt.Sprintf("Converted the old cluster %s up to entry %d of term %d; %s\n",
		newest.id.Cluster, newest.last.index, newest.last.term, state.Summary())
	for i, d := range dirs {
		p.report += fmt.Sprintf("%d: %s %q, from %q\n", i+1, p.role(d), d.id.Name, d.path)
	}
	return p, nil
}

// checkOneCluster returns an error unless dirs belong to different servers of newest's cluster.
func checkOneCluster(dirs []*oldDir, newest *oldDir) error {
	seen := map[raft.ServerID]string{}
	for _, d := range dirs {
		if d.id.Group != newest.id.Group || !d.id.Cluster.IsZero() && d.id.Cluster != newest.id.Cluster {
			return fmt.Errorf("%q and %q belong to different clusters; convert one cluster at a time", newest.path, d.path)
		}
		if other, twice := seen[d.server()]; twice {
			return fmt.Errorf("%q and %q are the same directory, or copies of one; pass only the newest copy of each directory", other, d.path)
		}
		seen[d.server()] = d.path
	}
	return nil
}

// checkMajority returns an error unless dirs have the logs of a majority of newest's voters.
func checkMajority(dirs []*oldDir, newest *oldDir) error {
	var missing []string
	given := 0
	for _, s := range newest.conf.Servers {
		switch {
		case s.Suffrage != raft.Voter:
		case hasLog(dirs, s.ID):
			given++
		case newest.id.Peers[string(s.ID)] != "":
			missing = append(missing, fmt.Sprintf("the voter at %q", newest.id.Peers[string(s.ID)]))
		default:
			missing = append(missing, fmt.Sprintf("the voter with server ID %q", s.ID))
		}
	}
	if given > len(missing) {
		return nil
	}
	return fmt.Errorf("got directories for %d of %d voters, but only a majority is guaranteed to have every lock; missing: %s",
		given, given+len(missing), strings.Join(missing, ", "))
}

func hasLog(dirs []*oldDir, server raft.ServerID) bool {
	return slices.ContainsFunc(dirs, func(d *oldDir) bool { return d.server() == server && d.last.index > 0 })
}

// Roles in the new cluster. A client gets no log.
const voter, standby, client = "voter", "standby", "client"

func (p *plan) role(d *oldDir) string {
	switch i := slices.IndexFunc(p.conf.Servers, func(s raft.Server) bool { return s.ID == d.server() }); {
	case i < 0:
		return client
	case p.conf.Servers[i].Suffrage == raft.Voter:
		return voter
	}
	return standby
}
