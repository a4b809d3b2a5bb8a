package bootstrap

import (
	"errors"

	"github.com/godistlock/distlock/internal/wire"
)

// Either all voters of a cluster have a DataDir or none has one. Durable voters rely on the other
// voters to remember their votes after a restart.

var errMemoryVoter = errors.New("this cluster keeps its locks on disk, and this process has no DataDir: set DataDir, or NoVote if it shall never vote")

// CheckDurability returns an error if this process must not join cluster because it has no DataDir.
// A process that has had a session continues as a client, with a warning. So does a process with a
// DataDir in a cluster that keeps its locks in memory.
func (s *Self) CheckDurability(cluster wire.UUID, durable, hadLeader bool) error {
	if !s.cfg.MayVote || durable == (s.cfg.Dir != "") {
		return nil
	}
	if durable && !hadLeader {
		return errMemoryVoter
	}
	s.mu.Lock()
	warned := s.otherKind == cluster
	s.otherKind = cluster
	s.mu.Unlock()
	switch {
	case warned:
	case durable:
		s.cfg.Logger.Warn("this process has no DataDir, so it cannot vote: the cluster keeps its locks on disk now; set DataDir, or NoVote if it shall never vote")
	default:
		s.cfg.Logger.Warn("this process has a DataDir, so it cannot vote: the cluster keeps its locks in memory; set DataDir on all processes that may vote")
	}
	return nil
}

// expectsLogs reports whether missing voters can return with their logs, as far as this process
// knows.
func (s *Self) expectsLogs() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.cfg.Dir != "" && s.otherKind != s.ident.Cluster
}
