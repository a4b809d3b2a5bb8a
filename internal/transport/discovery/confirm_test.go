package discovery

import (
	"context"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// searchList is a resolver whose strict lookups can give other results than its ordinary ones, as
// when a search domain is broken. Every lookup takes the same time.
type searchList struct {
	zone
	takes   time.Duration
	strict  *searchList
	lookups atomic.Int32
}

func (s *searchList) Strict() Resolver { return s.strict }

func (s *searchList) wait(ctx context.Context) error {
	s.lookups.Add(1)
	select {
	case <-time.After(s.takes):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *searchList) LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error) {
	if err := s.wait(ctx); err != nil {
		return nil, err
	}
	return s.zone.LookupNetIP(ctx, network, host)
}

func (s *searchList) LookupSRV(ctx context.Context, service, proto, name string) (string, []*net.SRV, error) {
	if err := s.wait(ctx); err != nil {
		return "", nil, err
	}
	return s.zone.LookupSRV(ctx, service, proto, name)
}

// confirmedListing looks up one peer, as a process without a witness does.
func confirmedListing(t *testing.T, peer string, r Resolver) Listing {
	ctx, cancel := context.WithTimeout(t.Context(), MaxLookup)
	defer cancel()
	l, _ := Seeds(ctx, nil, []string{peer}, nil, ConfirmAbsence(nil, r))(ctx)
	return l
}

func TestOnlyAConfirmedAbsenceIsAnEmptyList(t *testing.T) {
	const service, slow = "_locks._tcp.shop", 5 * time.Second
	one := []string{"10.0.0.1"}
	for name, c := range map[string]struct {
		peer             string
		ordinary, strict names
		takes            time.Duration
		want             string
		confirmations    int32
	}{
		"absent":               {peer: "shop:1", confirmations: 1},
		"absent with slow DNS": {peer: "shop:1", takes: slow, confirmations: 1},
		"an absent service":    {peer: service, confirmations: 1},
		"a hidden failure":     {peer: "shop:1", strict: names{"shop": down}, want: "?", confirmations: 1},
		"a service's hidden failure": {
			peer: service, strict: names{service: down}, want: "?", confirmations: 1,
		},
		"a target's hidden failure": {
			peer: service, ordinary: names{service: {"a:1"}}, strict: names{"a": down}, want: "?", confirmations: 1,
		},
		"just published":  {peer: "shop:1", strict: names{"shop": one}, want: "10.0.0.1:1", confirmations: 1},
		"an open failure": {peer: "shop:1", ordinary: names{"shop": down}, want: "?"},
		"found past a broken search domain": {
			peer: "shop:1", ordinary: names{"shop": one}, strict: names{"shop": down}, want: "10.0.0.1:1",
		},
		"found slowly past a broken search domain": {
			peer: "shop:1", ordinary: names{"shop": one}, strict: names{"shop": down}, takes: slow, want: "10.0.0.1:1", confirmations: 1,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				strict := &searchList{zone: zone{c.strict}, takes: c.takes}
				began := time.Now()
				l := confirmedListing(t, c.peer, &searchList{zone: zone{c.ordinary}, takes: c.takes, strict: strict})
				if got := describe(l); got != c.want {
					t.Errorf("got the list %q, want %q", got, c.want)
				}
				if got := strict.lookups.Load(); got != c.confirmations {
					t.Errorf("got %d strict lookups, want %d", got, c.confirmations)
				}
				if took := time.Since(began); c.ordinary != nil && took > c.takes {
					t.Errorf("the lookup took %v, want %v", took, c.takes)
				}
			})
		})
	}
}

// deafSRV ignores cancellation, as Go's resolver does while it waits for an SRV record.
type deafSRV struct{ *searchList }

func (d deafSRV) Strict() Resolver { return deafSRV{d.strict} }

func (d deafSRV) LookupSRV(ctx context.Context, service, proto, name string) (string, []*net.SRV, error) {
	return d.searchList.LookupSRV(context.WithoutCancel(ctx), service, proto, name)
}

func TestAnAnswerDoesNotWaitForTheStrictLookup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const service = "_locks._tcp.shop"
		r := deafSRV{&searchList{zone: zone{names{service: {"a:1"}}}, takes: time.Second, strict: &searchList{takes: MaxLookup}}}
		began := time.Now()
		_, targets, err := ConfirmAbsence(nil, r).LookupSRV(t.Context(), "", "", service)
		if took := time.Since(began); len(targets) != 1 || err != nil || took != time.Second {
			t.Errorf("got %v, %v after %v, want one target after 1s", targets, err, took)
		}
		time.Sleep(MaxLookup) // lets the strict lookup end
	})
}

func TestAHiddenFailureSuggestsAFullName(t *testing.T) {
	for host, wantsDot := range map[string]bool{"shop": true, "shop.test.": false} {
		l := confirmedListing(t, host+":1", &searchList{strict: &searchList{zone: zone{names{host: down}}}})
		got := strings.Join(l.Unknown, "\n")
		if !strings.Contains(got, errDown.Err) || !strings.Contains(got, "remove the name") || strings.Contains(got, "final dot") != wantsDot {
			t.Errorf("%s: got %q, want the failure and advice to remove the name; advice about a final dot: %t", host, got, wantsDot)
		}
	}
}

// Go's resolver also hides the failure of an A query behind the empty answer to the AAAA query,
// which lets this test work with any search domains.
func TestGosResolverConfirmsAbsence(t *testing.T) {
	replaced := serveNames(t, map[string][]string{"broken.test.": down})
	original := net.DefaultResolver
	t.Cleanup(func() { net.DefaultResolver = original })
	net.DefaultResolver = replaced
	for _, r := range []Resolver{replaced, nil} {
		for peer, want := range map[string]string{"broken.test.:1": "?", "nowhere.test.:1": ""} {
			if got := describe(confirmedListing(t, peer, r)); got != want {
				t.Errorf("%s with %T: got the list %q, want %q", peer, r, got, want)
			}
		}
	}
	if replaced.StrictErrors {
		t.Error("the application's resolver has StrictErrors, want it unchanged")
	}
}

func TestAResolverWithoutAStrictModeIsBelieved(t *testing.T) {
	if got := describe(confirmedListing(t, "shop:1", &zone{})); got != "" {
		t.Errorf("got the list %q, want an empty one", got)
	}
}
