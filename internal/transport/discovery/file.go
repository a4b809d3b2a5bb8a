package discovery

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
)

// Bounds of a peers file, in addition to MaxPeers.
const (
	MaxFile  = 1 << 20 // bytes
	maxShown = 64      // bytes of a line that an error quotes
)

// ReadPeersFile returns the peers in the file at path, one per line. A # starts a comment. Blank
// lines and surrounding spaces are ignored, and Windows line endings are accepted. The file is
// opened once, so if it is replaced by a rename, the result is either the old or the new version.
// If lines are invalid or exceed the bounds, the valid peers come together with an error.
func ReadPeersFile(path string) ([]string, error) {
	text, err := readBounded(path)
	if text == nil && err != nil {
		return nil, fmt.Errorf("peers file %q: %w", path, err)
	}
	peers, fault := parsePeersFile(text)
	if err = errors.Join(err, fault); err != nil {
		return peers, fmt.Errorf("peers file %q: %w", path, err)
	}
	return peers, nil
}

// readBounded reads the file. If the file exceeds MaxFile, it returns the complete lines within
// that bound, and an error.
func readBounded(path string) ([]byte, error) {
	// Opening a pipe or another special file could block forever.
	if i, err := os.Stat(path); err != nil {
		return nil, withoutPath(err)
	} else if !i.Mode().IsRegular() {
		return nil, errors.New("it is not a file")
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, withoutPath(err)
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, MaxFile+1))
	if err != nil {
		return nil, withoutPath(err)
	}
	if len(text) > MaxFile {
		whole := bytes.LastIndexByte(text[:MaxFile], '\n') + 1
		return text[:whole:whole], fmt.Errorf("it has more than %d bytes, and the rest is not read", MaxFile)
	}
	return text, nil
}

// withoutPath removes the path from err, because ReadPeersFile adds it.
func withoutPath(err error) error {
	var pe *os.PathError
	if errors.As(err, &pe) {
		return pe.Err
	}
	return err
}

// parsePeersFile returns the valid peers in text, and an error for the other lines.
func parsePeersFile(text []byte) (peers []string, fault error) {
	text = bytes.TrimPrefix(text, []byte("\ufeff")) // some editors write a byte order mark
	var f faults
	n := 0
	for line := range bytes.Lines(text) {
		n++
		line, _, _ = bytes.Cut(line, []byte("#"))
		line = bytes.TrimSpace(line)
		if len(line) == 0 {
			continue
		}
		if len(peers) == MaxPeers {
			return peers, errors.Join(f.err("such lines"), fmt.Errorf("line %d: more than %d peers, and the rest is not read", n, MaxPeers))
		}
		peer := string(line)
		if err := CheckPeer(peer); err != nil {
			f.add(fmt.Errorf("line %d, %q: %w", n, line[:min(len(line), maxShown)], err))
			continue
		}
		peers = append(peers, peer)
	}
	return peers, f.err("such lines")
}
