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

// ReadFile returns the peers in the file at path, one per line. A # starts a comment. Blank lines
// and surrounding spaces are ignored, and Windows line endings are accepted. The file is opened
// once, so if it is replaced by a rename, ReadFile sees either the old or the new version. If lines
// are invalid or exceed the bounds, ReadFile returns the valid peers together with an error.
func ReadFile(path string) ([]string, error) {
	text, err := readBounded(path)
	if text == nil && err != nil {
		return nil, fmt.Errorf("peers file %q: %w", path, err)
	}
	peers, fault := parse(text)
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
		return nil, reason(err)
	} else if !i.Mode().IsRegular() {
		return nil, errors.New("it is not a file")
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, reason(err)
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, MaxFile+1))
	if err != nil {
		return nil, reason(err)
	}
	if len(text) > MaxFile {
		whole := bytes.LastIndexByte(text[:MaxFile], '\n') + 1
		return text[:whole:whole], fmt.Errorf("it has more than %d bytes, and the rest is not read", MaxFile)
	}
	return text, nil
}

// reason removes the path from err, because ReadFile adds it.
func reason(err error) error {
	var pe *os.PathError
	if errors.As(err, &pe) {
		return pe.Err
	}
	return err
}

// parse returns the valid peers in text, and an error for the other lines.
func parse(text []byte) (peers []string, fault error) {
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
		if err := Check(peer); err != nil {
			f.add(fmt.Errorf("line %d, %q: %w", n, line[:min(len(line), maxShown)], err))
			continue
		}
		peers = append(peers, peer)
	}
	return peers, f.err("such lines")
}
