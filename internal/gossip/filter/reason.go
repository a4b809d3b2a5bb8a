package filter

// Reason indicates why input was rejected.
type Reason int

const (
	OtherSecret   Reason = iota // the sender has a different key, or none
	NoLocalSecret               // the input is encrypted, but this process has no key
	OtherGroup                  // the label belongs to another group
	Malformed                   // the input is invalid or exceeds a bound
)

// String describes the problem and its fix. The result reads as the rest of a sentence that starts
// with the rejected input, as in "its gossip is encrypted: ...".
func (r Reason) String() string {
	return [...]string{
		"cannot be decrypted: that process has a different Secret or none (or another program is sending to this port); " +
			"give all processes in a cluster the same Secret",
		"is encrypted: that process has a Secret and this one has none; give all processes in a cluster the same Secret",
		"is from another group: give all processes in a cluster the same Group, and use a different port for other clusters",
		"cannot be read: it comes from another program or an incompatible release of distlock; upgrade that process, or block it from this port",
	}[r]
}

// Code returns a short, machine-readable name for the reason.
func (r Reason) Code() string { return [...]string{"secret", "secret", "group", "noise"}[r] }

// Rejection is the error for a packet or stream that was invalid as sent, as opposed to a local or
// network failure.
type Rejection struct{ Reason Reason }

func (e *Rejection) Error() string { return "gossip: rejected: the input " + e.Reason.String() }

func reject(why Reason) error { return &Rejection{why} }
