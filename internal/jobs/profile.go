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

// If a job's processes have different schedules, some ticks run twice and others are dropped. A
// schedule is code, so it can't be compared directly. Instead, each call publishes a profile in its
// registration: digests of the ticks that follow a fixed series of times, called probes. All
// processes use the same probes. A profile covers the year after it was computed, so it includes
// both standard and daylight saving time.

const (
	// probeStride is the interval between probes, the fixed times at which a schedule is sampled. It
	// isn't a multiple of a day or an hour, so the probes fall on every day of the week and at all
	// times of day.
	probeStride = 15*24*time.Hour + 7*time.Hour + 11*time.Minute
	// probes is the number of times at which a schedule is sampled. If two schedules agree on every
	// sample, the dashboard shows them as equal. Any other difference between them is only logged,
	// when the scheduler lock passes to another process.
	probes = 24
	// probeTicks is how many consecutive ticks are hashed after each sample time. The second one
	// reveals the schedule's interval.
	probeTicks = 2
	digestSize = crc32.Size

	// firstReview is how long a call waits for the scheduler lock before comparing its schedule with
	// the holder's. If processes start together, one of them holds the lock by then.
	firstReview = time.Second
	// reviewInterval is how often a RunCron call recomputes its schedule's fingerprint, since a
	// schedule may depend on settings that change.
	reviewInterval = 10 * time.Minute

	maxScheduleGroups = 4 // maximum number of distinct schedules reported for a job
)

// profile is a fingerprint of a schedule.
type profile struct {
	// First is the first sample time, as a number of probeStride intervals since 1970.
	First   int64  `json:"first,omitempty"`
	Digests []byte `json:"digests,omitempty"`
	Random  bool   `json:"random,omitempty"` // the schedule's Next function isn't deterministic
}

// profileOf returns a fingerprint of the schedule's ticks over the coming year.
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

// appendTicks formats the first probeTicks ticks after t, and appends them to text.
func appendTicks(text []byte, next func(time.Time) time.Time, t time.Time) []byte {
	for i := 0; i < probeTicks && !t.IsZero(); i++ {
		t = next(t).UTC()
		text = t.AppendFormat(text, time.RFC3339Nano)
	}
	return text
}

// overlap returns each profile's digests, trimmed to the sample times that both profiles cover.
func (p profile) overlap(o profile) (ofP, ofO []byte) {
	from := func(x profile) []byte {
		skipped := min(uint64(max(p.First, o.First)-x.First), probes)
		return x.Digests[min(int(skipped)*digestSize, len(x.Digests)):]
	}
	ofP, ofO = from(p), from(o)
	n := min(len(ofP), len(ofO))
	return ofP[:n], ofO[:n]
}

// agrees reports whether p and o could describe the same schedule. All random schedules are
// considered equal.
func (p profile) agrees(o profile) bool {
	return p.Random == o.Random && bytes.Equal(p.overlap(o))
}

// stillMatches reports whether the published schedule fingerprint p is close enough to the freshly
// computed one that p needn't be replaced.
func (p profile) stillMatches(current profile) bool {
	shared, _ := p.overlap(current)
	return p.agrees(current) && len(shared) >= len(current.Digests)/2
}

// ScheduleGroup is a set of processes that run a cron job with the same schedule.
type ScheduleGroup struct {
	Processes []string `json:"Processes"` // sorted and deduplicated
	Random    bool     `json:"Random"`
}

// scheduleGroups groups the job's RunCron calls by schedule, returning at most maxScheduleGroups
// groups. It returns nil unless the calls may disagree about the ticks, either because their
// schedules differ or because several of them have a random schedule.
func (r record) scheduleGroups() (groups []ScheduleGroup) {
	var profiles []profile // profiles[i] is the profile of groups[i]
	seen := map[string]bool{}
	for _, e := range r {
		if e.Kind != Cron || !strings.HasPrefix(e.part, alivePart) {
			continue
		}
		// Count each RunCron call once. A call briefly holds two registration locks while it replaces one
		// with the other.
		if seen[e.Owner] {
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

// comparison is the state that a RunCron call needs to compare its schedule with those of the job's
// other RunCron calls.
type comparison struct {
	profile     profile   // the schedule fingerprint that this call has published
	profiledAt  time.Time // when the profile was last checked
	review      *time.Ticker
	agreed      bool // the scheduler lock's holder was found to have the same schedule
	mismatchLog base.LogLimiter
}

// register acquires this call's registration lock if it isn't already held, and replaces the lock
// if the schedule fingerprint in its value is out of date.
func (c *cron) register(ctx context.Context) error {
	if time.Since(c.profiledAt) >= reviewInterval/2 {
		c.profiledAt = time.Now()
		if current := profileOf(c.next, c.wall()); !c.profile.stillMatches(current) {
			c.profile = current
			c.agreed = false
			c.registration.describe(entry{Rank: c.rank(), Schedule: current})
			if current.Random {
				c.Logger.Warn("cron schedules differ: Next is random, so a tick may run twice or not at all; "+
					"use fixed ticks, and add jitter inside the job", "key", c.key)
			}
		}
	}
	return c.registration.ensureHeld(ctx, c.store)
}

// compareWithHolder logs a warning if the scheduler lock's holder has a different schedule from
// ours. It stops checking after the first match, because every RunCron call that starts later makes
// its own comparison. This way, no call has to read the schedule fingerprints of all the others.
func (c *cron) compareWithHolder(ctx context.Context) error {
	if c.agreed {
		return nil
	}
	turn, err := c.read(ctx, schedulerLockPart)
	if err != nil {
		return err
	}
	holder, err := c.registrationOf(ctx, turn.latest(schedulerLockPart).Owner)
	if holder != nil {
		c.agreed = c.profile.agrees(holder.Schedule)
		if !c.agreed {
			c.warnOfOtherSchedule(*holder)
		}
	}
	return err
}

// compareWithPlanner logs a warning if the RunCron call that planned the next tick, identified by
// its owner ID, is still running and chose a different tick than we would. This catches differences
// that the schedule fingerprints miss, since those only sample the ticks.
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

// registrationOf returns the registration (the entry that shows that a call is alive) of the other
// RunCron call with the given owner ID, or nil if it has none.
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
	if c.mismatchLog.Allow(time.Now()) {
		c.Logger.Warn("cron schedules differ: another RunCron call has different ticks, so a tick may run twice or not at all; "+
			"unless an update is changing the schedule, give all calls the same schedule and time zone", "key", c.key,
			"member", other.grant.Member, "tick", c.next(c.wall()).UTC())
	}
}
