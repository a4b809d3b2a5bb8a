//go:build long || slowbuild

package mistakes_test

import (
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// TestVirtualMistakes plays a fixed sample of the cells, or all of them with DISTLOCK_MISTAKES=all.
func TestVirtualMistakes(t *testing.T) {
	t.Parallel()
	scale := os.Getenv("DISTLOCK_MISTAKES")
	if scale != "" && scale != "all" {
		t.Fatalf(`DISTLOCK_MISTAKES is %q; set it to "all", or leave it unset for the sample`, scale)
	}
	for _, c := range allCells() {
		if scale == "all" || slices.Contains(sample, c.String()) {
			t.Run(c.String(), func(t *testing.T) { world.Run(t, 1, c.play) })
		}
	}
}

// This is a cell with shorter waits, which makes it cheap enough for the short tier.
func TestFeatureUndialableUpdateStallsAndRollsBack(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		d := &deployment{site: newSite(w), replicas: 1}
		defer d.close()
		correct, broken := mistake{apply: advertiseTheNode}.releases()
		d.install(correct)
		o := d.observe(broken, 3*world.AMoment)
		if o.finished {
			w.Errorf("%s has finished, want it to stall", broken.name)
		}
		d.checkDisruption(o, excuse{})
		d.deployFix(correct, excuse{})
	})
}

// sample has each size, both ways to deploy a wrong Advertise, and exceptions of both kinds.
var sample = []string{
	"Advertise/node-ip/3/update",
	"Advertise/node-ip/3/install",
	"Advertise/unreachable/6/update",
	"Advertise/port/1/install",
	"NoVote/everywhere/3/update",
	"Secret/other/1/install",
}

// A misspelled name would silently drop out of the sample.
func TestTheSampleNamesCells(t *testing.T) {
	all := allCells()
	for _, name := range sample {
		if !slices.ContainsFunc(all, func(c cell) bool { return c.String() == name }) {
			t.Errorf("the sample has %s, which is not a cell", name)
		}
	}
}

// cell is one cell of the table.
type cell struct {
	mistake
	replicas int
	isUpdate bool // the mistake replaces a healthy release, instead of being the first install
}

func (c cell) String() string {
	kind := "install"
	if c.isUpdate {
		kind = "update"
	}
	return fmt.Sprintf("%s/%s/%d/%s", c.setting, c.name, c.replicas, kind)
}

func allCells() (cells []cell) {
	for _, m := range mistakes {
		for _, replicas := range []int{1, 3, 6} {
			if replicas >= m.setup.minReplicas {
				cells = append(cells, cell{m, replicas, true}, cell{m, replicas, false})
			}
		}
	}
	return cells
}

func (m mistake) releases() (correct, broken *release) {
	correct = &release{"the correct release", func(_ *pod, cfg *distlock.Config) {
		if m.setup.apply != nil {
			m.setup.apply(cfg)
		}
	}}
	broken = &release{"the broken release", func(p *pod, cfg *distlock.Config) {
		correct.configure(p, cfg)
		m.apply(p, cfg)
	}}
	return correct, broken
}

func (c cell) play(w *world.World) {
	d := &deployment{site: newSite(w), cell: c.String(), replicas: c.replicas}
	defer d.close()
	if c.except.cause != "" {
		w.Note("this mistake has an exception: %s", c.except.cause)
	}
	correct, broken := c.releases()
	if !c.isUpdate {
		d.deployMistake(broken, excuse{})
		d.deployFix(correct, c.except.correction)
		return
	}
	d.install(correct)
	d.run(world.LongTimeoutAfter + 2*world.AMoment) // so that takeovers are slow, as in production
	d.deployMistake(broken, c.except.update)
	d.deployFix(correct, c.except.rollback)
}

// install deploys the first release, which must work.
func (d *deployment) install(r *release) {
	d.rollOut(r, stalledAfter)
	d.wantRecovery()
}
