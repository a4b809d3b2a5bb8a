package diagnose

import "time"

// JobPage is the answer to GET jobs.
type JobPage struct {
	At   time.Time `json:"at"`
	Jobs []Job     `json:"jobs"` // in the order of their keys
}

// Job is a singleton, a cron job or a set of shards.
type Job struct {
	Key       string    `json:"key"`
	KeyBase64 []byte    `json:"key_base64,omitempty"` // only if the key is not valid UTF-8
	Kind      string    `json:"kind"`                 // "singleton", "cron" or "shards"
	Running   []string  `json:"running"`              // the processes that run it now
	Paused    bool      `json:"paused,omitempty"`
	Next      time.Time `json:"next,omitzero"` // the next tick of a cron job
	Last      JobRun    `json:"last,omitzero"` // absent until a run has ended
	LastOK    time.Time `json:"last_ok,omitzero"`
	Problem   string    `json:"problem,omitempty"` // the ID of its finding
}

// JobRun is a run that has ended.
type JobRun struct {
	Process string    `json:"process"`
	Tick    time.Time `json:"tick,omitzero"`
	Started time.Time `json:"started"`
	Ended   time.Time `json:"ended"`
	Error   string    `json:"error,omitempty"`
}
