package jobs

import (
	"bytes"
	"context"
	"encoding/binary"
	"hash/crc32"
	"slices"
	"strings"
	"time"

	"github.com/godistlock/distlock/internal/base"
)

// Processes with different schedules run some ticks twice and drop others. A schedule is code, so
// the processes cannot compare it directly. Each call publishes a profile in its registration
// instead: digests of the ticks that follow certain times, the probes. All processes use the same
// probes. A profile covers the year after its call has begun, and so both kinds of daylight saving
// time.

const (
	// probeStride is the time between two probes. It is no multiple of a day or an hour, so that the
	// probes fall on all days of the week and on all parts of the day.
	probeStride = 15*24*time.Hour + 7*time.Hour + 11*time.Minute
	// probes is the number of probes in one profile. A difference that none of them shows is no
	// finding of the dashboard. It is only logged, when another process takes the turn.
	probes     = 24
	probeTicks = 2 // after each probe; the second one shows the interval
	digestSize = crc32.Size

	// firstReview is when a call that waits for the turn compares its schedule with the holder's.
	// Of processes that start together, one has the turn by then.
	firstReview = time.Second
	// reviewInterval is how often a call checks its profile, because a schedule may read settings.
	reviewInterval = 10 * time.Minute

	maxScheduleGroups = 4 // in an Info
)

// profile describes a schedule.
type profile struct {
	First   int64  `json:"first,omitempty"` // the number of the first probe, counted from 1970
	Digests []byte `json:"digests,omitempty"`
	Random  bool   `json:"random,omitempty"` // Next gives different answers to the same question
}

// profileOf returns the profile of a schedule for the year after now.
func profileOf(next func(time.Time) time.Time, now time.Time) profile {
	const stride = int64(probeStride / time.Second)
	first := now.Unix()/stride + 1
	var text []byte
	digests := func() (all []byte) {
		for probe := first; probe < first+probes; probe++ {
			text = appendTicks(text[:0], next, time.Unix(probe*stride, 0).UTC())
			all = binary.BigEndian.AppendUint32(all, crc32.ChecksumIEEE(text))
		}
		return all
	}
	p := profile{First: first, Digests: digests()}
	if !bytes.Equal(p.Digests, digests()) {
		return profile{Random: true}
	}
	return p
}

// appendTicks appends the first ticks after t to text.
func appendTicks(text []byte, next func(time.Time) time.Time, t time.Time) []byte {
	for i := 0; i < probeTicks && !t.IsZero(); i++ {
		t = next(t).UTC()
		text = t.AppendFormat(text, time.RFC3339Nano)
	}
	return text
}

// overlap returns the digests of p and of o for the probes that both have.
func (p profile) overlap(o profile) (ofP, ofO []byte) {
	from := func(x profile) []byte {
		skipped := min(uint64(max(p.First, o.First)-x.First), probes)
		return x.Digests[min(int(skipped)*digestSize, len(x.Digests)):]
	}
	ofP, ofO = from(p), from(o)
	n := min(len(ofP), len(ofO))
	return ofP[:n], ofO[:n]
}

// agrees reports whether nothing shows that p and o describe different schedules. All random
// schedules count as one.
func (p profile) agrees(o profile) bool {
	return p.Random == o.Random && bytes.Equal(p.overlap(o))
}

// standsFor reports whether the published profile p can stay, given that current is up to date.
func (p profile) standsFor(current profile) bool {
	shared, _ := p.overlap(current)
	return p.agrees(current) && len(shared) >= len(current.Digests)/2
}

// ScheduleGroup is the processes whose calls of a cron job have one schedule.
type ScheduleGroup struct {
	Processes []string `json:"Processes"` // sorted, each once
	Random    bool     `json:"Random"`
}

// scheduleGroups returns the first groups of the calls in r, if their ticks may differ. That is so
// if they have different schedules, or if several have a random one.
func (r record) scheduleGroups() (groups []ScheduleGroup) {
	var profiles []profile // profiles[i] is the profile of groups[i]
	seen := map[string]bool{}
	for _, e := range r {
		if e.Kind != Cron || !strings.HasPrefix(e.part, alivePart) {
			continue
		}
		if seen[e.Owner] { // the call is about to release an earlier registration
			continue
		}
		seen[e.Owner] = true
		i := slices.IndexFunc(profiles, e.Schedule.agrees)
		if i >= 0 {
			groups[i].Processes = append(groups[i].Processes, e.grant.Member)
		} else if len(groups) < maxScheduleGroups {
			profiles = append(profiles, e.Schedule)
			groups = append(groups, ScheduleGroup{Processes: []string{e.grant.Member}, Random: e.Schedule.Random})
		}
	}
	if len(seen) < 2 || len(groups) == 1 && !groups[0].Random {
		return nil
	}
	for i, g := range groups {
		slices.Sort(g.Processes)
		groups[i].Processes = slices.Compact(g.Processes)
	}
	return groups
}

// comparison is the state with which a call compares its schedule with those of the others.
type comparison struct {
	profile    profile   // as published
	profiledAt time.Time // when the profile was last checked
	review     *time.Ticker
	agreed     bool // a holder of the turn had the same profile
	differed   base.Repeats
}

// register takes the registration lock of this call unless it is held, and replaces it if its
// profile is out of date.
func (c *cron) register(ctx context.Context) error {
	if time.Since(c.profiledAt) >= reviewInterval/2 {
		c.profiledAt = time.Now()
		if current := profileOf(c.next, c.wall()); !c.profile.standsFor(current) {
			c.profile = current
			c.agreed = false
			c.registration.describe(entry{Rank: c.rank(), Schedule: current})
			if current.Random {
				c.Logger.Warn("cron schedules differ: Next is random, so a tick may run twice or not at all; "+
					"use fixed ticks, and add jitter inside the job", "key", c.key)
			}
		}
	}
	return c.registration.keep(ctx, c.store)
}

// compareWithHolder warns if the holder of the turn has another profile. One agreement is enough,
// because every call that comes later compares itself too. So no call reads all the others.
func (c *cron) compareWithHolder(ctx context.Context) error {
	if c.agreed {
		return nil
	}
	turn, err := c.read(ctx, turnPart)
	if err != nil {
		return err
	}
	holder, err := c.registrationOf(ctx, turn.latest(turnPart).Owner)
	if holder != nil {
		c.agreed = c.profile.agrees(holder.Schedule)
		if !c.agreed {
			c.warnOfOtherSchedule(*holder)
		}
	}
	return err
}

// compareWithPlanner warns if a call that still runs has planned another tick than this one would.
// That shows differences which lie between the probes.
func (c *cron) compareWithPlanner(ctx context.Context, owner string) error {
	if c.From.IsZero() || c.keepsPlan() {
		return nil
	}
	planner, err := c.registrationOf(ctx, owner)
	if planner != nil {
		c.warnOfOtherSchedule(*planner)
	}
	return err
}

// registrationOf returns the registration of another call, or nil if it has none.
func (c *cron) registrationOf(ctx context.Context, owner string) (*entry, error) {
	if owner == "" || owner == c.header.Owner {
		return nil, nil
	}
	registered, err := c.read(ctx, alivePart+owner)
	if len(registered) == 0 {
		return nil, err
	}
	return &registered[len(registered)-1], nil
}

func (c *cron) warnOfOtherSchedule(other entry) {
	if c.differed.Due(time.Now()) {
		c.Logger.Warn("cron schedules differ: another RunCron call has different ticks, so a tick may run twice or not at all; "+
			"unless an update is changing the schedule, give all calls the same schedule and time zone", "key", c.key,
			"member", other.grant.Member, "tick", c.next(c.wall()).UTC())
	}
}
