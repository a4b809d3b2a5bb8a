//go:build long || slowbuild

package service_test

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/godistlock/distlock/tests/simulation/service"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// usuallyPaused is how many of the reports an operator has paused during an event.
const usuallyPaused = 10

func TestVirtualAnOrdinaryService(t *testing.T) {
	for _, setup := range service.Setups {
		t.Run(string(setup), func(t *testing.T) {
			world.Run(t, 5, func(w *world.World) {
				s := newShop(w, setup)
				defer s.Close()
				s.undergo(s.FirstStart())
				for _, e := range s.Events() {
					s.reports.pauseOnly(usuallyPaused)
					s.undergo(e)
				}
				if setup.HasWitness() { // whose record has no room for so many pauses
					s.reports.pauseOnly(reportCount)
					s.undergo(s.TwoCrashes())
				}
			})
		})
	}
}

// shop is the service, and what the test knows of it.
type shop struct {
	*service.Fleet
	ledger  *ledger
	startup *startupLocks
	reports *reports
}

func newShop(w *world.World, setup service.Setup) *shop {
	s := &shop{ledger: newLedger(w)}
	s.Fleet = service.NewFleet(w, setup, func(p *service.Process) {
		p.Serve(func(ctx context.Context) { s.startup.acquire(ctx, p) })
		s.reports.schedule(p)
		startWork(p, s.ledger)
	})
	s.startup, s.reports = &startupLocks{Fleet: s.Fleet, ledger: s.ledger}, newReports(s.Fleet)
	return s
}

func (s *shop) undergo(e service.Event) {
	r := s.Undergo(e)
	s.checkOutages(r)
	s.CheckWrites(r, s.ledger.takeLongLocks(), service.HeartbeatsWithJobs)
	s.startup.check(r)
	s.reports.check(r)
}

// checkOutages compares the outages with the event's cost. An outage is measured between two calls,
// so it also includes the interval before it and the one after it.
func (s *shop) checkOutages(r service.Round) {
	outages := map[string]time.Duration{}
	atMost := func(kind string, limit time.Duration) {
		if outages[kind] = s.ledger.takeOutage(kind); outages[kind] > limit {
			s.Errorf("after %s, %s was unavailable for %v, want at most %v", r.Name, kind, outages[kind], limit)
		}
	}
	for _, k := range kinds {
		if k.isLong {
			atMost(k.name, r.Cost.Stored+2*probeEvery)
		} else {
			atMost(k.name, r.Cost.Ordinary+2*probeEvery)
		}
	}
	atMost(singleton, r.Cost.Jobs+2*probeEvery)
	atMost(cron, r.Cost.Jobs+2*cronPeriod)
	s.T.Logf("%s: %v", r.Name, outages)
}

func TestTheSimulatedRoleIsTheShippedOne(t *testing.T) {
	manifest, err := os.ReadFile("../../../examples/kubernetes/locks.yaml")
	if err != nil {
		t.Fatal(err)
	}
	listed := regexp.MustCompile(`shop\.locks-\d+`).FindAllString(string(manifest), -1)
	for page := range 3000 {
		lease := fmt.Sprint("shop.locks-", page)
		if got, want := service.RoleAllows(lease), slices.Contains(listed, lease); got != want {
			t.Errorf("RoleAllows(%q) = %v, want %v", lease, got, want)
		}
	}
}
