package discovery

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
)

// Limits for a peers file, in addition to MaxPeers.
const (
	MaxFile  = 1 << 20 // maximum file size, in bytes
	maxShown = 64      // bytes of an invalid line quoted in an error
)

// ReadPeersFile returns the peers in the file at path. Each line holds one peer, or a list in the
// syntax of SplitList. A # starts a comment, and any style of line ending is accepted. The file is
// opened only once, so if it is replaced by a rename, the result is either the old or the new
// version. If some lines are invalid or exceed the limits, the valid peers are returned along with
// an error.
func ReadPeersFile(path string) ([]string, error) {
	text, err := readBounded(path)
	if errors.Is(err, os.ErrNotExist) {
		err = fmt.Errorf("%w; create it, even if it stays empty", err)
	}
	if text == nil && err != nil {
		return nil, fmt.Errorf("peers file %q: %w", path, err)
	}
	peers, fault := parsePeersFile(text)
	if err := errors.Join(err, fault); err != nil {
		return peers, fmt.Errorf("peers file %q: %w", path, err)
	}
	return peers, nil
}

// readBounded reads the file at path. If it is larger than MaxFile, readBounded returns the
// complete lines within that limit along with an error.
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
		whole := bytes.LastIndexAny(text[:MaxFile], "\r\n") + 1
		return text[:whole:whole], fmt.Errorf("it has more than %d bytes, and the rest is not read", MaxFile)
	}
	return text, nil
}

// withoutPath removes the path from err, because ReadPeersFile adds it.
func withoutPath(err error) error {
	if pe, ok := errors.AsType[*os.PathError](err); ok {
		return pe.Err
	}
	return err
}

// parsePeersFile returns the peers on the valid lines of file, and an error describing any invalid
// ones.
func parsePeersFile(file []byte) (peers []string, fault error) {
	text, err := Text(file)
	if err != nil {
		return nil, err
	}
	var f errorList
	n := 0
	for line := range strings.Lines(text) {
		n++
		line, _, _ = strings.Cut(line, "#")
		entries := SplitList(line)
		if len(peers)+len(entries) > MaxPeers {
			return peers, errors.Join(f.err("such lines"), fmt.Errorf("line %d: more than %d peers, and the rest is not read", n, MaxPeers))
		}
		if err := checkPeers(entries); err != nil {
			line = strings.TrimSpace(line)
			f.add(fmt.Errorf("line %d, %q: %w", n, line[:min(len(line), maxShown)], err))
			continue
		}
		peers = append(peers, entries...)
	}
	return peers, f.err("such lines")
}

// checkPeers returns the error for the first invalid peer, if any.
func checkPeers(peers []string) error {
	for _, peer := range peers {
		if err := CheckPeer(peer); err != nil {
			return err
		}
	}
	return nil
}
