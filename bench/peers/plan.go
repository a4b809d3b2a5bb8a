//go:build linux

package main

import (
	"os"
	"regexp"
	"slices"
)

// plan lists the systems that a part measures, and the ratios that it reports.
type plan struct {
	systems     []*system
	comparisons []comparison
}

func loopbackPlan() plan {
	self := os.Args[0]
	durable, memory := distlockSystems("distlock", self, "distlock-load")
	etcd, redis := etcdSystem(self, "etcd-load"), redisSystem(self, "redis-load")
	p := plan{
		systems:     []*system{durable, memory, etcd, redis},
		comparisons: []comparison{{durable, etcd}, {durable, redis}},
	}
	p.addRefs(durable, memory, "distlock-load")
	return p
}

func networkPlan() plan {
	self := os.Args[0]
	durable, memory := distlockSystems("distlock", self, "distlock-async-arrivals")
	waiting, _ := distlockSystems("distlock", self, "distlock-arrivals")
	waiting.name += ", no AsyncUnlock"
	ours := []*system{memory, durable, waiting}
	others := []*system{
		etcdSystem(self, "etcd-arrivals"),
		singleRedisSystem(self),
		redisSystem(self, "redis-arrivals"),
		postgresSystem(self),
	}
	p := plan{systems: slices.Concat(ours, others)}
	for _, other := range others {
		for _, s := range ours {
			p.comparisons = append(p.comparisons, comparison{s, other})
		}
	}
	p.addRefs(durable, memory, "distlock-async-arrivals")
	return p
}

// addRefs adds the other builds of the library.
func (p *plan) addRefs(durable, memory *system, role string) {
	for i, name := range *refNames {
		refDurable, refMemory := distlockSystems(name, (*refBinaries)[i], role)
		refDurable.dashed, refMemory.dashed = true, true
		p.systems = append(p.systems, refDurable, refMemory)
		p.comparisons = append(p.comparisons, comparison{durable, refDurable}, comparison{memory, refMemory})
	}
}

// only removes the systems whose names do not match.
func (p plan) only(names *regexp.Regexp) plan {
	isOmitted := func(s *system) bool { return !names.MatchString(s.name) }
	p.systems = slices.DeleteFunc(p.systems, isOmitted)
	p.comparisons = slices.DeleteFunc(p.comparisons, func(c comparison) bool {
		return isOmitted(c.system) || isOmitted(c.baseline)
	})
	return p
}
