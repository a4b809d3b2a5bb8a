package diagnose

import (
	"fmt"
	"strings"
	"time"
)

// Witness is what the leader knows of the witness. Without a leader it is what the serving process
// knows.
type Witness struct {
	InUse       bool      `json:"in_use"` // the record names this cluster
	Timeout     float64   `json:"timeout_s"`
	LastSuccess time.Time `json:"last_success,omitzero"`
	LeaseLeft   float64   `json:"lease_left_s"`
	Takeovers   uint64    `json:"takeovers"`
	Error       string    `json:"error,omitempty"` // has text of the user's Witness
}

// takesOver reports whether a new cluster replaces this one by itself if it loses its majority.
func (v *Facts) takesOver() bool { return v.Witness.InUse && !v.Durable }

// outage says what follows the loss of the majority.
func outage(takesOver bool) string {
	if takesOver {
		return "all locks are lost, and a new cluster takes over by itself."
	}
	return "no locks can be granted."
}

// reformRisk says what a mistaken Reform does.
func (v *Facts) reformRisk() string {
	if v.Witness.InUse {
		return "Reform ends all locks. The witness lets it take effect only if they have no leader."
	}
	return "If they still run, a lock can have two holders after Reform."
}

func (v *Facts) witnessFails() {
	w := v.Witness
	f := Finding{ID: "witness", Since: w.LastSuccess, Help: sentence(w.Error)}
	switch {
	case w.Error == "" && len(v.WitnessDown) == 0:
	case w.Error == "":
		f.Since, f.Help = time.Time{}, "Only a voter that reaches the witness can lead. The log of the process has the error."
		f.Text = "The witness fails on " + Names(v.WitnessDown) + "."
		v.warn("a voter does not reach the witness", f)
	case !v.Proven && w.LeaseLeft <= 0:
		f.Level, f.Text = Bad, "The witness fails on "+v.From+". A leader needs it."
		if strings.Contains(v.Advice, w.Error) && len(v.Findings) > 0 { // noMajority has shown it
			f.Help = ""
		}
		v.add(f)
	case !w.InUse:
		f.Text = "The witness fails, so the cluster does not use it yet."
		v.warn("the witness fails", f)
	default:
		left := time.Duration(w.LeaseLeft * float64(time.Second))
		f.Text = fmt.Sprintf("The witness fails. If it does not return, the cluster pauses in %s, at %s.", Age(left), v.clock(v.At.Add(left)))
		v.warn("the witness fails", f)
	}
}

func (v *Facts) witnessLacks() {
	n := len(v.NoWitness)
	if n == 0 {
		return
	}
	f := Finding{ID: "no-witness", Text: Names(v.NoWitness) + plural(n, " has", " have") + " no Witness", Help: "Set Config.Witness in all processes."}
	if v.Witness.InUse {
		f.Text += ", and so cannot vote."
		v.warn("not all processes have the witness", f)
	} else {
		f.Text += ". The cluster uses the witness once all processes that may vote have it."
		v.warn("the witness is not in use yet", f)
	}
}
