package witness

import (
	"fmt"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/godistlock/distlock/internal/wire"
)

// A platform can say that the process of a server has ended. That is a word and no proof, so the
// record never has it, and a beat or an answer of that server overrules it.

// Bounds of a Place, in bytes.
const (
	MaxPlaceID = 512
	MaxMachine = 253
)

// Place is what the platform calls a process and its machine.
type Place struct{ ID, Machine string }

// Check returns why the record cannot have p, or nil.
func (p Place) Check() error {
	if err := checkText("ID", p.ID, MaxPlaceID); err != nil {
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

// Lacks reports whether r names the server s with another Place.
func (r Record) Lacks(s Server) bool {
	named, isNamed := r.server(s.ID)
	return isNamed && named.Place != s.Place
}

// Words has the servers that the platform has declared as ended since one beat.
type Words struct {
	Beat  Record
	Ended []wire.UUID
}

// With returns w with a word about a server of r.
func (w Words) With(r Record, server wire.UUID) Words {
	if !w.Beat.SameBeat(r) {
		w = Words{Beat: r}
	}
	w.Ended = append(slices.Clip(w.Ended), server)
	return w
}

// wordsCountAt returns when the leader has missed two beats. A time in which the calls of the
// process have failed does not count, because those of the leader may have failed too.
func (f Facts) wordsCountAt() time.Time {
	return later(f.silentSince(), f.Seen.WorksSince).Add(2 * BeatEvery(f.Timeout()))
}

// hasMissedTwoBeats reports whether the process has no leader, and has read at wordsCountAt or
// later that a complete record is unchanged.
func (f Facts) hasMissedTwoBeats() bool {
	return f.isLeaderless() && f.Seen.namesAllServers() && !f.Seen.At.Before(f.wordsCountAt())
}

func (f Facts) wordsCount() bool { return f.Settings.HasPlatform && f.hasMissedTwoBeats() }

func (f Facts) hasWord(s Server) bool {
	return f.wordsCount() && f.Words.Beat.SameBeat(f.Seen.Record) && slices.Contains(f.Words.Ended, s.ID)
}

// Questions returns the servers about which the process asks the platform now. A survivor needs
// each answer. Any other process needs a yes for all, so it stops at the first no, which spares the
// platform in a large fleet.
func (f Facts) Questions() (servers []Server, needsEach bool) {
	if !f.wordsCount() {
		return nil, false
	}
	own := f.Settings.Server.ID
	settled := slices.Concat(f.PresumedGone(), f.KnownGone(), []wire.UUID{own})
	for _, s := range f.Seen.Servers {
		if s.Place.ID != "" && !slices.Contains(settled, s.ID) {
			servers = append(servers, s)
		}
	}
	_, isSurvivor := f.Seen.server(own)
	return servers, isSurvivor
}
