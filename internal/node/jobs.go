package node

import "github.com/godistlock/distlock/internal/jobs"

// AttachJobs gives the node the runner of its process, which needs the session.
func (n *Node) AttachJobs(r *jobs.Runner) { n.jobs.Store(r) }

// Jobs returns the runner that lists and controls jobs, or nil before AttachJobs.
func (n *Node) Jobs() *jobs.Runner { return n.jobs.Load() }
