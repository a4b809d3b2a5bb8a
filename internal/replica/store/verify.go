package store

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/godistlock/distlock/internal/replica/store/wal"
)

func corrupt(format string, args ...any) error {
	return &wal.CorruptError{Reason: fmt.Sprintf(format, args...)}
}

// verifyLog returns an error unless Raft can safely start from s. No entry may be missing, and
// terms must never decrease. A non-empty log must also have a current term, because Raft saves the
// term before any entry.
func verifyLog(s Store, stored span) error {
	var term uint64
	for index := stored.first; stored.contains(index); index++ {
		var l raft.Log
		switch err := s.GetLog(index, &l); {
		case errors.Is(err, raft.ErrLogNotFound):
			return corrupt("entry %d is missing", index)
		case err != nil:
			return err
		case l.Term < term:
			return corrupt("entry %d of term %d follows one of term %d", index, l.Term, term)
		}
		if err := CheckEntry(&l); err != nil {
			return corrupt("entry %d: %v", index, err)
		}
		term = l.Term
	}
	// Ignore the error, because a missing term reads as 0.
	if current, _ := s.GetUint64(keyCurrentTerm); current == 0 && term > 0 {
		return corrupt("the term is 0, but the log reaches term %d", term)
	}
	return nil
}

// catchUpTerm advances the current term to the last entry's term if it is behind. A v0.1.0 follower
// can hold entries from a term it hasn't reached (raft #119). Entering a later term is always safe,
// and makes the server reject earlier leaders, which could otherwise overwrite these entries.
func catchUpTerm(s Store, stored span) error {
	if stored.empty() {
		return nil
	}
	var last raft.Log
	if err := s.GetLog(stored.last, &last); err != nil {
		return err
	}
	if current, err := s.GetUint64(keyCurrentTerm); err != nil || current >= last.Term {
		return err
	}
	return s.SetUint64(keyCurrentTerm, last.Term)
}

// CheckEntry returns an error if Raft would panic on l, because l has an unknown type or is a
// configuration that can't be decoded.
func CheckEntry(l *raft.Log) error {
	switch l.Type {
	case raft.LogCommand, raft.LogNoop, raft.LogBarrier:
		return nil
	case raft.LogConfiguration:
		return CheckConfiguration(l.Data)
	}
	return refuse("an entry of type %d", l.Type)
}

// CheckConfiguration returns an error unless Raft can decode p with memory proportional to len(p).
func CheckConfiguration(p []byte) (err error) {
	if !isComplete(p) {
		return refuse("an incomplete configuration")
	}
	defer func() {
		if r := recover(); r != nil {
			err = refuse("a configuration that can't be decoded: %v", r)
		}
	}()
	raft.DecodeConfiguration(p)
	return nil
}
