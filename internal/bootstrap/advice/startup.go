package advice

import (
	"cmp"

	"github.com/godistlock/distlock/internal/bootstrap/rules"
)

// HeldBack says why the application does not start without the locks. obstacle is the last address
// that may have hidden a leader, or zero.
func HeldBack(verdict rules.StartupVerdict, obstacle rules.Sighting) string {
	const mayWork = "locking may be working without this process: "
	switch {
	case verdict == rules.AwaitReadiness:
		return "the cluster has a leader"
	case verdict == rules.AwaitRecord:
		return mayWork + "it has not seen the witness miss two heartbeats"
	case obstacle.Answer.Outcome == rules.NotYet:
		return mayWork + "it is asking the listed addresses for a leader"
	case obstacle.Answer.Outcome == rules.LookupFailed:
		return mayWork + cmp.Or(Answer(obstacle.Answer), "Peers lists no address to ask")
	case obstacle.HasLeader:
		return mayWork + obstacle.Addr + " has a leader"
	}
	return mayWork + "it cannot ask " + obstacle.Addr + " (" + cmp.Or(Answer(obstacle.Answer), "it is in another cluster") + ")"
}
