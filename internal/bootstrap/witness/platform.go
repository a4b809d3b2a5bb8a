package witness

import (
	"fmt"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/godistlock/distlock/internal/wire"
)

// A takeover normally waits for the whole WitnessTimeout, because a silent server may still lead. A
// platform such as Kubernetes can shorten that wait: it reports that the process of a server has
// terminated. The platform can be wrong, as after a forced deletion. So a report is never stored in
// the record, and a beat or an answer of that server overrules it.

// Bounds of a PlatformIdentity, in bytes. A process with a longer one logs a warning, and counts as
// unknown to its platform.
const (
	MaxPlatformID = 512
	MaxMachine    = 253
)

// PlatformIdentity is what the platform calls a process and its machine.
type PlatformIdentity struct{ ID, Machine string }

// Check returns why the record cannot have p, or nil.
func (p PlatformIdentity) Check() error {
	if err := checkText("ID", p.ID, MaxPlatformID); err != nil {
		return err
	}
	return checkText("machine", p.Machine, MaxMachine)
}

func checkText(name, text string, most int) error {
	if text == "" || len(text) > most || !utf8.ValidString(text) {
		return fmt.Errorf("the %s %.40q must have 1 to %d bytes of UTF-8", name, text, most)
	}
	return nil
}

// Lacks reports whether r names the server s with another PlatformIdentity.
func (r Record) Lacks(s Server) bool {
	named, isNamed := r.server(s.ID)
	return isNamed && named.Platform != s.Platform
}

// TerminationReports has the servers that the platform has reported as terminated. The reports
// count only while the record still shows Beat.
type TerminationReports struct {
	Beat  Record
	Ended []wire.UUID
}

// With returns t with a termination report about a server of r.
func (t TerminationReports) With(r Record, server wire.UUID) TerminationReports {
	if !t.Beat.SameBeat(r) {
		t = TerminationReports{Beat: r}
	}
	t.Ended = append(slices.Clip(t.Ended), server)
	return t
}

// terminationsCountAt returns when the leader has missed two beats. A time in which the calls of
// the process have failed does not count, because those of the leader may have failed too.
func (f Facts) terminationsCountAt() time.Time {
	return later(f.silentSince(), f.Seen.WorksSince).Add(2 * BeatEvery(f.Timeout()))
}

// hasMissedTwoBeats reports whether the process has no leader, and has read at terminationsCountAt
// or later that a complete record is unchanged.
func (f Facts) hasMissedTwoBeats() bool {
	return f.isLeaderless() && f.Seen.namesAllServers() && !f.Seen.At.Before(f.terminationsCountAt())
}

func (f Facts) terminationsCount() bool { return f.Settings.HasPlatform && f.hasMissedTwoBeats() }

func (f Facts) isReportedTerminated(s Server) bool {
	return f.terminationsCount() && f.Terminations.Beat.SameBeat(f.Seen.Record) && slices.Contains(f.Terminations.Ended, s.ID)
}

// ServersToCheck returns the servers about which the process asks the platform now. A survivor
// needs each answer. Any other process needs a yes for all, so it stops at the first no, which
// spares the platform in a large fleet.
func (f Facts) ServersToCheck() (servers []Server, needsEach bool) {
	if !f.terminationsCount() {
		return nil, false
	}
	own := f.Settings.Server.ID
	settled := slices.Concat(f.PresumedGone(), f.KnownGone(), []wire.UUID{own})
	for _, s := range f.Seen.Servers {
		if s.Platform.ID != "" && !slices.Contains(settled, s.ID) {
			servers = append(servers, s)
		}
	}
	_, isSurvivor := f.Seen.server(own)
	return servers, isSurvivor
}
