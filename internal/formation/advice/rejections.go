package advice

import (
	"slices"

	"github.com/godistlock/distlock/internal/formation/rules"
)

// Rejection records that a running process recently rejected a dial from this one. Such a process
// isn't missing, and a Reform that left it out would start a second cluster.
type Rejection struct {
	Addr       string
	OtherGroup bool // the peer has a different Group; if false, a different secret or certificate
	Expired    bool // our own certificate has expired
}

// ExpiredCertificate is the message for a process that can't connect to anyone because its
// certificate has expired.
const ExpiredCertificate = "this process's certificate has expired, so the others reject it: renew it"

// Rejections holds the recent rejections of this process's dials.
type Rejections []Rejection

func (r Rejections) has(addr string) bool {
	return slices.ContainsFunc(r, func(x Rejection) bool { return x.Addr == addr })
}

// advice returns a message that names the rejecting processes, the cause and the operator's next
// step. It returns "" if r is empty.
func (r Rejections) advice() string {
	if len(r) == 0 {
		return ""
	}
	var addrs []string
	for _, x := range r {
		if x.OtherGroup == r[0].OtherGroup {
			addrs = append(addrs, x.Addr)
		}
	}
	if r[0].Expired {
		return ExpiredCertificate
	}
	verbs := " are running, but reject this process: they have"
	if len(addrs) == 1 {
		verbs = " is running, but rejects this process: it has"
	}
	if r[0].OtherGroup {
		return Names(addrs) + verbs + " a different Group; restore this service's Group or correct Peers, and restart the misconfigured process"
	}
	return Names(addrs) + verbs + " a different Secret or certificate; correct that setting or Peers, and restart the misconfigured process"
}

// relevantRejections returns a copy of p.Rejections, or nil if there is a seed list and none of the
// rejections came from an address in it. A rejection from any other address may come from an
// unrelated service that inherited a dead member's address.
func (p Process) relevantRejections() Rejections {
	if len(p.Listed) > 0 && !slices.ContainsFunc(p.Listed, p.Rejections.has) {
		return nil
	}
	return slices.Clone(p.Rejections)
}

// rejectionsOutside returns the rejections that may be keeping this process from joining a cluster.
// It returns nil if the process already has a cluster.
func (p Process) rejectionsOutside() Rejections {
	if p.HasCluster {
		return nil
	}
	return slices.DeleteFunc(p.relevantRejections(), func(x Rejection) bool {
		answersNow := func(e rules.Entry) bool { return e.Addr == x.Addr && !e.Server().IsZero() }
		return slices.ContainsFunc(p.Roll.Entries, answersNow)
	})
}
