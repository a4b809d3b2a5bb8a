package lockpages

import (
	"context"
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/formation/witness/record"
)

// A page is only written when its locks change. If somebody deleted a quiet one, only the next
// cluster would notice, and it would then grant nothing. The leader therefore reads one page at
// each sweep. It reads them all before a clean shutdown, and once one is missing, because pages are
// rarely deleted alone.

// verifyNextLocked schedules the next of the pages that the record counts. The next cluster needs
// them all, even if they are empty.
func (k *Keeper) verifyNextLocked() {
	if counted := k.record.latest.pages; counted > 0 {
		k.calls.verified = k.calls.verified%counted + 1
		k.book.pages[k.calls.verified].isDue = true
	}
}

// verifyUpToLocked schedules the pages up to the given number. A page that is about to be read or
// written needs no other call.
func (k *Keeper) verifyUpToLocked(last int) {
	for _, p := range k.book.pages[1 : last+1] {
		p.isDue = p.isLoaded && !p.isDirty()
	}
}

// verify has p written again unless the witness still has this term's version. No caller needs
// the result, so a failure only waits for the page's next turn.
func (k *Keeper) verify(ctx context.Context, p *page) error {
	_, version, err := k.witness.LoadPage(ctx, p.number)
	if err != nil {
		k.warn(ctx, "the leader cannot read a page of long detached locks and cooldowns, which the next cluster would need", err)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	p.isDue = false
	if err != nil || version == p.version {
		return nil
	}
	if version == "" {
		k.logMissing(p)
		k.verifyUpToLocked(k.record.latest.pages)
	}
	p.version = unknownVersion
	p.markLost()
	return nil
}

func (k *Keeper) logMissing(p *page) {
	if k.calls.warnings.Allow(time.Now(), "missing") {
		k.logger.Error("a page of long detached locks and cooldowns is missing from the witness; the leader writes it again, and no lock is lost; "+
			"never delete a page while its group's record exists", "reason", fmt.Sprintf("%q is missing", record.PageName(k.group, p.number)))
	}
}
