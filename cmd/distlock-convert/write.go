package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/godistlock/distlock/internal/bootstrap/protocol"
	"github.com/godistlock/distlock/internal/replica/store"
	"github.com/godistlock/distlock/internal/wire"
)

const (
	reportFile = "converted.txt"
	// unfinished is part of the name of the temporary directory. It also names a file in each new
	// DataDir: the library refuses a directory that has a foreign file and no identity yet.
	unfinished = "unfinished"
)

// write creates out by renaming a temporary directory, so out is either complete or absent.
func (p *plan) write(out string, step func()) error {
	parent, name, err := p.locate(out)
	if err != nil {
		return err
	}
	out = filepath.Join(parent, name)
	prefix := name + "." + unfinished + "-"
	// An earlier run may have been interrupted after its rename. Its output may be in use by now.
	if earlier, _ := os.ReadFile(filepath.Join(out, reportFile)); string(earlier) != p.report {
		if err := removeIfEmpty(out); err != nil {
			return fmt.Errorf("-out must be a new or empty directory and not a mount point; cannot use %q: %w", out, err)
		}
		temporary, err := os.MkdirTemp(parent, prefix)
		if err != nil {
			return err
		}
		if err = p.fill(temporary, step); err == nil {
			err = os.Rename(temporary, out)
		}
		if err != nil {
			return errors.Join(err, os.RemoveAll(temporary))
		}
		step()
	}
	// Only now is it safe to remove the directories of other runs: none of them can still succeed.
	others, err := os.ReadDir(parent)
	for _, e := range others {
		if number, ok := strings.CutPrefix(e.Name(), prefix); ok && strings.Trim(number, "0123456789") == "" {
			err = errors.Join(err, os.RemoveAll(filepath.Join(parent, e.Name())))
		}
	}
	return errors.Join(err, syncDir(parent))
}

// locate splits out into its real parent directory and its name. It returns an error if writing
// there would change an old directory.
func (p *plan) locate(out string) (parent, name string, err error) {
	if out, err = filepath.Abs(out); err != nil {
		return "", "", err
	}
	if parent, err = filepath.EvalSymlinks(filepath.Dir(out)); err != nil {
		return "", "", fmt.Errorf("the parent directory of -out: %w", err)
	}
	for at := parent; at != filepath.Dir(at); at = filepath.Dir(at) {
		for _, d := range p.dirs {
			if sameFile(at, d.path) {
				return "", "", fmt.Errorf("-out %q is inside the old directory %q; choose a different location", out, d.path)
			}
		}
	}
	return parent, filepath.Base(out), nil
}

func sameFile(a, b string) bool {
	x, errX := os.Stat(a)
	y, errY := os.Stat(b)
	return errX == nil && errY == nil && os.SameFile(x, y)
}

// removeIfEmpty returns an error if dir exists and is not an empty directory that it can remove.
func removeIfEmpty(dir string) error {
	switch info, err := os.Lstat(dir); {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case !info.IsDir():
		return errors.New("it is a file or a link")
	}
	return errors.Unwrap(os.Remove(dir)) // "remove DIR" in the error would read like advice
}

// fill durably writes the new DataDirs and the report into the empty directory out.
func (p *plan) fill(out string, step func()) error {
	for i, d := range p.dirs {
		dir := filepath.Join(out, strconv.Itoa(i+1))
		marker := filepath.Join(dir, unfinished)
		steps := []func() error{func() error { return errors.Join(os.Mkdir(dir, 0o700), writeFile(marker, "")) }}
		identity := func() error { return store.SaveIdentity(dir, p.identity(d)) }
		if p.role(d) == client {
			steps = append(steps, identity)
		} else {
			// The last opening ties the log to the identity, so that the library notices if a copy of
			// the directory lacks one of them.
			steps = append(steps, func() error { return p.writeSnapshot(dir) }, identity, func() error { return checkOpens(dir) })
		}
		steps = append(steps, func() error { return errors.Join(os.Remove(marker), syncDir(dir)) })
		for _, change := range steps {
			if err := change(); err != nil {
				return err
			}
			step()
		}
	}
	err := errors.Join(writeFile(filepath.Join(out, reportFile), p.report), syncDir(out))
	step()
	return err
}

// identity returns the identity of a member of the open cluster. Such a process never bootstraps
// another cluster.
func (p *plan) identity(d *oldDir) store.Identity {
	server := wire.UUID(d.id.Server)
	saved := wire.NewWriter()
	protocol.Saved{Server: server, Cluster: p.cluster, Open: true}.Encode(saved)
	peers := map[wire.UUID]wire.Peer{}
	for _, other := range p.dirs {
		if addr := d.id.Peers[string(other.server())]; addr != "" && other != d {
			peers[wire.UUID(other.id.Server)] = wire.Peer{Name: other.id.Name, Addr: addr}
		}
	}
	return store.Identity{Server: server, Group: d.id.Group, Name: d.id.Name, Cluster: p.cluster, Peers: peers, Bootstrap: saved.Bytes()}
}

// writeSnapshot writes an empty log and the snapshot, as if a leader had just sent it.
func (p *plan) writeSnapshot(dir string) error {
	return withStores(dir, func(log store.Store, snapshots raft.SnapshotStore) error {
		if err := log.SetUint64([]byte("CurrentTerm"), p.at.term); err != nil {
			return err
		}
		_, encoder := raft.NewInmemTransport("") // only encodes the addresses for the snapshot
		sink, err := snapshots.Create(raft.SnapshotVersionMax, p.at.index, p.at.term, p.conf, p.at.index, encoder)
		if err != nil {
			return err
		}
		if _, err := sink.Write(p.snapshot); err != nil {
			return errors.Join(err, sink.Cancel())
		}
		return sink.Close()
	})
}

// checkOpens opens dir as a process does, which also records in the log that a snapshot exists.
func checkOpens(dir string) error {
	return withStores(dir, func(log store.Store, snapshots raft.SnapshotStore) error {
		return store.CheckSnapshots(dir, log, snapshots)
	})
}

func withStores(dir string, use func(store.Store, raft.SnapshotStore) error) error {
	log, err := store.OpenDisk(dir)
	if err != nil {
		return err
	}
	snapshots, err := store.FileSnapshots(dir, nil)
	if err == nil {
		err = use(log, snapshots)
	}
	return errors.Join(err, log.Close())
}

func writeFile(path, text string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	return errors.Join(err, f.Sync(), f.Close())
}
