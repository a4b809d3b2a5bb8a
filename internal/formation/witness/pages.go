package witness

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/formation/witness/record"
)

// This file makes the calls for pages. They have a Client of their own, so that pages that hang
// can't use up the heartbeats' calls.

const (
	// maxPageCall limits the time for one call.
	maxPageCall = 30 * time.Second
	// recheckPagesAfter is how often CheckPages looks whether the permissions have been fixed.
	recheckPagesAfter = time.Minute
)

// pageClient reads and writes pages. It is safe for concurrent use.
type pageClient struct {
	client *Client
	pacer  *pacer // the record's, because the store has one budget for both
	// minLifetime is the lifetime of a heartbeat. Cancelling a call closes its connection, which the
	// heartbeats may share, and a full database won't replace it.
	minLifetime time.Duration

	mu      sync.Mutex    // guards the fields below
	took    time.Duration // about the longest of the recent calls
	refusal error         // why CheckPages can't read the first page, or nil
}

func newPageClient(cfg Config, ofRecord *Client) *pageClient {
	if cfg.Store == nil {
		return nil
	}
	return &pageClient{
		client: newClient(cfg), pacer: &ofRecord.pacer,
		minLifetime: max(base.CallTimeout, record.HeartbeatLifetime(cfg.WitnessTimeout)),
	}
}

func (p *pageClient) load(ctx context.Context, number int) (page record.Page, version string, _ error) {
	reply := p.call(ctx, "Load", number, func(ctx context.Context, name string) (r Reply) {
		r.Data, r.Version, r.Err = p.client.Store.Load(ctx, name)
		return r
	})
	if reply.Err != nil || reply.Version == "" {
		return page, "", reply.Err
	}
	page, err := record.DecodePage(reply.Data)
	if err != nil {
		return page, "", fmt.Errorf("%q: %w", record.PageName(p.client.Group, number), err)
	}
	return page, reply.Version, nil
}

func (p *pageClient) swap(ctx context.Context, number int, version string, page record.Page) (next string, _ error) {
	data := page.Encode()
	p.pacer.count(len(data))
	reply := p.call(ctx, "Swap", number, func(ctx context.Context, name string) Reply {
		next, swapped, err := p.client.Store.Swap(ctx, name, version, data)
		if !swapped {
			next = ""
		}
		return Reply{Version: next, Err: err}
	})
	return reply.Version, reply.Err
}

// call makes one call to the store. It gets twice as long after each timeout, in case the store is
// merely slow.
func (p *pageClient) call(ctx context.Context, method string, number int, invoke func(context.Context, string) Reply) (reply Reply) {
	name, began := record.PageName(p.client.Group, number), time.Now()
	p.mu.Lock()
	lifetime := min(max(p.minLifetime, 2*p.took), maxPageCall)
	p.mu.Unlock()

	replies := make(chan Reply, 1)
	c := &call{ctx: ctx, limits: record.Limits{Lifetime: lifetime}}
	p.client.begin(c, method, func(r Reply) { replies <- r }, func(ctx context.Context) Reply { return invoke(ctx, name) })
	select {
	case reply = <-replies:
	case <-time.After(lifetime):
		reply.Err = fmt.Errorf("it has not returned within %v", lifetime)
	case <-ctx.Done():
		reply.Err = ctx.Err()
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.took = max(time.Since(began), p.took-p.took/8)
	if reply.Err != nil {
		return Reply{Err: fmt.Errorf("%s of %q failed: %s", method, name, printableText(reply.Err))}
	}
	return reply
}

// CheckPages warns if the store lets this process use the record, but not the pages. It only checks
// a store whose permissions list each name, as on Kubernetes. It returns once the first page is
// readable, or the node shuts down.
func (s *lockStore) CheckPages() {
	if !s.IsConfigured() || s.cfg.HasDataDir {
		return
	}
	select {
	case <-s.client.restricts:
	case <-s.ctx.Done():
		return
	}
	var earlier error
	for pause := time.Duration(0); base.Sleep(s.ctx, pause, nil) == nil; {
		_, _, err := s.pages.load(s.ctx, 1)
		isRefused := err != nil && earlier != nil && s.state.LastSeen().IsRead() && s.state.Failure() == nil
		switch {
		case err == nil:
			s.pages.setRefusal(nil)
			return
		case isRefused && s.pages.setRefusal(err):
			s.cfg.Logger.Warn("this process may not use the witness's pages, so the cluster can hold only about 15 long detached locks and cooldowns; "+
				"add the pages' names to its Role, as in examples/kubernetes/locks.yaml", "error", err)
		}
		earlier, pause = err, base.RefreshInterval
		if isRefused {
			pause = recheckPagesAfter
		}
	}
}

// setRefusal stores the result of a check, and reports whether the one before had succeeded.
func (p *pageClient) setRefusal(err error) (isNews bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	isNews = p.refusal == nil
	p.refusal = err
	return isNews
}

// PagesRefusal returns why CheckPages can't use the pages, or "".
func (s *lockStore) PagesRefusal() string {
	if !s.IsConfigured() {
		return ""
	}
	s.pages.mu.Lock()
	defer s.pages.mu.Unlock()
	return textOf(s.pages.refusal)
}
