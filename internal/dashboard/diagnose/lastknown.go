package diagnose

import "time"

// LastKnown marks a list that comes from the serving process's own state rather than from a leader.
type LastKnown struct {
	// Stale is when the list was last known to be accurate. It is zero if a leader responded.
	Stale time.Time `json:"stale,omitzero"`
	// Partial reports that the list may be incomplete, because the process has no copy of the state,
	// as on a client, and only remembers its last Overview.
	Partial bool `json:"partial,omitempty"`
}

// KnownKeys is the response to GET keys with the last_known parameter.
type KnownKeys struct {
	KeyPage
	LastKnown
}

// KnownJobs is the response to GET jobs with the last_known parameter.
type KnownJobs struct {
	JobPage
	LastKnown
}
