// Package raftlog reads the identity and log in a v0.0.1 DataDir. It parses the bbolt pages
// directly, because bbolt panics on a damaged page and ignores a damaged meta page.
package raftlog

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/godistlock/distlock/cmd/distlock-convert/internal/efbe60c/wire"
)

// ReadIdentity reads the identity in dir.
func ReadIdentity(dir string) (Identity, error) {
	p, err := os.ReadFile(filepath.Join(dir, identityFile))
	if err != nil {
		return Identity{}, err
	}
	id, err := decodeIdentity(p)
	if err != nil {
		return Identity{}, fmt.Errorf("the file %q is damaged: %w", identityFile, err)
	}
	return id, nil
}

// ReadLog returns the entries in dir, which are contiguous. ok is false if the server id has no
// log: it is a client, or the log remains from a cluster that the process has given up.
func ReadLog(dir string, id Identity) (entries []raft.Log, ok bool, err error) {
	if id.Cluster.IsZero() {
		return nil, false, nil
	}
	f, err := os.Open(filepath.Join(dir, logFile))
	if errors.Is(err, fs.ErrNotExist) && !id.logged {
		return nil, false, nil
	} else if err != nil {
		return nil, false, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, false, err
	}
	v := &verifier{f: f, size: info.Size()}
	entries, err = v.entries()
	switch server := v.found.server; {
	case err != nil:
		return nil, false, fmt.Errorf("the log %s is damaged: %w", logFile, err)
	case server.IsZero() || server == id.Server:
		return entries, true, nil
	case server == id.former:
		return nil, false, nil
	}
	return nil, false, fmt.Errorf("the log %s belongs to server %s, but the file %q names %s", logFile, v.found.server, identityFile, id.Server)
}

// entries verifies the log and returns it. It ignores the votes and the current term, which a fault
// of Raft can leave behind the log.
func (v *verifier) entries() (all []raft.Log, err error) {
	if err := v.metas(); err != nil {
		return nil, err
	}
	v.seen = make([]uint64, v.pages/64+1)
	buckets := map[string][]byte{}
	err = v.tree(v.root, func(key, val []byte, _ bool) error {
		buckets[string(key)] = val
		return nil
	})
	if err != nil {
		return nil, err
	}
	if err := v.about(buckets); err != nil {
		return nil, err
	}
	logs := buckets[string(bucketLogs)]
	if err := v.logs(logs); err != nil {
		return nil, err
	}
	clear(v.seen) // the second pass reads the same pages
	err = v.bucket(bucketLogs, logs, func(_, payload []byte) error {
		l, err := decodeLog(wire.NewReader(payload))
		all = append(all, l)
		return err
	})
	return all, err
}
