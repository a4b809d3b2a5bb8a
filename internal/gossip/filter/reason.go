package filter

// Reason says why input was rejected.
type Reason int

// The reasons for a rejection.
const (
	OtherSecret   Reason = iota // the sender has another key, or none
	NoLocalSecret               // the input is encrypted, but this process has no key
	OtherGroup                  // the label belongs to another group
	Malformed                   // the input is invalid or exceeds a bound
)

// String completes a sentence whose subject is the rejected input.
func (r Reason) String() string {
	return [...]string{
		"cannot be decrypted: that process has a different Secret or none (or another program is sending to this port); " +
			"give all processes in a cluster the same Secret",
		"is encrypted: that process has a Secret and this one has none; give all processes in a cluster the same Secret",
		"is from another group: give all processes in a cluster the same Group, and use a different port for other clusters",
		"cannot be read: it comes from another program or an incompatible release of distlock; upgrade that process, or block it from this port",
	}[r]
}

// Code returns the short name of the reason, for programs to compare.
func (r Reason) Code() string { return [...]string{"secret", "secret", "group", "noise"}[r] }

// Rejection is the error for a packet or stream whose sender is at fault.
type Rejection struct{ Reason Reason }

func (e *Rejection) Error() string { return "gossip: rejected: the input " + e.Reason.String() }

func reject(why Reason) error { return &Rejection{why} }
