//go:build long

package process

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// This file has the rules that go beyond the order of events on one key.

// fencesRise checks that each fence belongs to one grant in the whole cluster; a grant may have
// several keys. A grant that was requested after another was granted must have the greater fence,
// for any keys. An adoption counts as a grant.
func fencesRise(holds []hold) string {
	byAsk := slices.DeleteFunc(slices.Clone(holds), func(h hold) bool { return h.Part > 0 && h.Released })
	for i, h := range byAsk {
		byAsk[i].Fence = cmp.Or(h.NewFence, h.Fence)
	}
	byGrant := slices.Clone(byAsk)
	slices.SortFunc(byGrant, func(a, b hold) int { return cmp.Compare(a.Granted, b.Granted) })
	slices.SortFunc(byAsk, func(a, b hold) int { return cmp.Compare(a.Asked, b.Asked) })
	given := make(map[uint64]hold, len(byAsk))
	var greatest hold // among the grants made before h was requested
	next := 0
	for _, h := range byAsk {
		if other, again := given[h.Fence]; again && (other.Process != h.Process || other.Asked != h.Asked) {
			return fmt.Sprintf("a fence was given twice:\n  %v\n  %v", other, h)
		}
		given[h.Fence] = h
		for ; next < len(byGrant) && byGrant[next].Granted < h.Asked; next++ {
			if byGrant[next].Fence > greatest.Fence {
				greatest = byGrant[next]
			}
		}
		if h.Fence < greatest.Fence {
			return fmt.Sprintf("a fence is below an earlier one:\n  %v\n  %v", greatest, h)
		}
	}
	return ""
}

// checkHandles checks that the previous holder stops relying on a grant that is adopted or released
// by its handle, and that the grant keeps its keys.
func checkHandles(all []chain) string {
	type part struct {
		fence  uint64
		number int
	}
	keys := make(map[part][]string)
	for _, c := range all {
		for i, h := range c {
			keys[part{h.Fence, h.Part}] = append(keys[part{h.Fence, h.Part}], h.Key)
			if i == 0 {
				continue
			}
			switch before := c[i-1]; {
			case before.Part == h.Part:
				return fmt.Sprintf("a grant was given twice:\n  %v\n  %v", before, h)
			case before.Released:
				return fmt.Sprintf("a grant went on after its end:\n  %v\n  %v", before, h)
			case before.relied() > h.Granted:
				return fmt.Sprintf("a holder relied on a grant that another process had taken by its handle:\n  %v\n  %v", before, h)
			}
		}
	}
	for _, c := range all {
		was, is := keys[part{c.first().Fence, c.first().Part}], keys[part{c.last().Fence, c.last().Part}]
		if !slices.Equal(was, is) {
			return fmt.Sprintf("a grant of %q was that of %q before:\n  %v\n  %v", is, was, c.first(), c.last())
		}
	}
	return ""
}

// staysBlocked checks that a detached grant lasts its full duration even if processes die, and that
// a lost grant blocks conflicting grants during its cooldown.
func staysBlocked(all []chain) string {
	for i, c := range all {
		h := c.last()
		if h.Released || h.LetGo || h.Hand || h.Detached == 0 && h.Cooldown == 0 {
			continue
		}
		free := h.relied()
		if h.Detached > 0 {
			// The cluster counts from some moment after Lock was called. The holder relies only on the first
			// four fifths.
			free = max(free+instant(h.Detached)/5, h.Asked+instant(h.Detached))
		}
		free += instant(h.Cooldown)
		for _, later := range all[i+1:] {
			g := later.first()
			if g.Key != h.Key {
				break
			}
			if g.Part == 0 && g.Granted < free && !compatible(h, g) {
				return fmt.Sprintf("a key was granted %v too early:\n  %v\n  %v", time.Duration(free-g.Granted), h, g)
			}
		}
	}
	return ""
}

// compatible reports whether b can be held together with a in a's final mode.
func compatible(a, b hold) bool {
	switch {
	case a.finalMode() == shared:
		return b.Mode == shared
	case a.Mode == units && b.Mode == units:
		return a.Weight+b.Weight <= b.Limit
	}
	return false
}
