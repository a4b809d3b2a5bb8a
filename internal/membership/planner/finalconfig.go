package planner

import "github.com/godistlock/distlock/internal/wire"

// maxLookahead bounds how many changes FinalConfig simulates. Each new voter takes about six: it is
// added, a nonvoter is dropped for it, it is promoted, a voter is removed, and the standbys are
// rebalanced.
const maxLookahead = 64

// FinalConfig returns the configuration that results from all pending changes, assuming that every
// live nonvoter catches up and nothing else happens. A server whose suffrage differs in the result
// is about to change roles.
func FinalConfig(v Inputs) []Server {
	config := append([]Server(nil), v.Config...)
	members := append([]Candidate(nil), v.Members...)
	for i := range members {
		members[i].CaughtUp = members[i].CaughtUp || members[i].Alive
	}
	v.Members = members
	for range maxLookahead {
		v.Config = config
		c, ok := Next(v)
		if !ok {
			break
		}
		config = applied(config, c)
	}
	return config
}

// applied returns config with c applied.
func applied(config []Server, c Change) []Server {
	var out []Server
	for _, s := range config {
		if s.ID != c.Server {
			out = append(out, s)
		}
	}
	switch c.Kind {
	case AddNonvoter, Demote:
		out = append(out, Server{ID: c.Server, Suffrage: Nonvoter})
	case Promote:
		out = append(out, Server{ID: c.Server, Suffrage: Voter})
	}
	return out
}

// SuffrageOf returns the suffrage of server in config, or 0 if config does not contain it.
func SuffrageOf(config []Server, server wire.UUID) Suffrage {
	for _, s := range config {
		if s.ID == server {
			return s.Suffrage
		}
	}
	return 0
}
