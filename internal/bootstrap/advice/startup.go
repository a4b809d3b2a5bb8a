package advice

import (
	"cmp"
	"strconv"

	"github.com/godistlock/distlock/internal/bootstrap/rules"
	"github.com/godistlock/distlock/internal/bootstrap/witness"
)

// HeldBack explains why the application isn't allowed to start before locking works. obstacle is
// the last address at which a leader couldn't be ruled out, or zero. seen is zero without a
// witness.
func HeldBack(verdict rules.StartupVerdict, obstacle rules.Sighting, seen witness.ObservedRecord) string {
	const mayWork = "locking may be working without this process: "
	switch {
	case verdict == rules.AwaitReadiness:
		return "the cluster has a leader"
	case verdict == rules.AwaitRecord:
		return join(mayWork+"it has not seen the witness miss two heartbeats", stopRecordedServers(seen))
	case obstacle.Answer.Outcome == rules.NotYet:
		return mayWork + "it is asking the listed addresses for a leader"
	case obstacle.Answer.Outcome == rules.LookupFailed:
		return mayWork + cmp.Or(Answer(obstacle.Answer), "Peers lists no address to ask")
	case obstacle.HasLeader:
		return mayWork + obstacle.Addr + " has a leader"
	}
	cause := cmp.Or(Answer(obstacle.Answer), "it is in another cluster")
	return join(mayWork+"it cannot ask "+obstacle.Addr+" ("+cause+")", stopRejectingProcesses(obstacle))
}

// When settings differ, a process can't tell whether its own are wrong or the running release's
// are, and a rolling update can't fix the latter. The next two functions therefore advise stopping
// the running release only if the operator knows that it is the one at fault.

// stopRecordedServers advises which processes to stop, if we have seen the recorded cluster
// running.
func stopRecordedServers(seen witness.ObservedRecord) string {
	if seen.Vacant() || seen.Advanced != seen.Cluster || len(seen.Servers) == 0 {
		return ""
	}
	var names []string
	for _, s := range seen.Servers {
		names = append(names, strconv.Quote(s.Name))
	}
	return stopRelease("Advertise or Secret", Names(names))
}

// stopRejectingProcesses advises which processes to stop, if the one at obstacle has different
// settings.
func stopRejectingProcesses(obstacle rules.Sighting) string {
	switch obstacle.Answer.Outcome {
	case rules.OtherSecret, rules.OneSidedTLS:
		return stopRelease("Secret", obstacle.Addr)
	case rules.OtherGroup:
		return stopRelease("Group", obstacle.Addr)
	}
	return ""
}

func stopRelease(setting, processes string) string {
	return "only if this process is correct and the running release has the wrong " + setting +
		", stop all processes of that release, including " + processes + ", which frees their locks"
}
