package compat

import (
	"reflect"
	"strings"
)

// stock is a set of locks of every kind that outlive their processes. All keys begin with Prefix.
// A nil stock has no locks.
type stock struct {
	Prefix string
	Grants map[string]grant // by the name in kinds
	Listed []lockInfo
}

// kinds describes the locks of a stock. The @ stands for its prefix.
var kinds = map[string]string{
	"plain":    "key=@plain&value=%00%FFtext",
	"adopted":  "key=@adopted&value=mine",
	"reader":   "key=@shared&shared=1",
	"reader 2": "key=@shared&shared=1&value=second",
	"units":    "key=@semaphore&limit=3&weight=2",
	"pair":     "key=@left&key=@right",
	"cooling":  "key=@cooling&cooldown=1h",
	"cools":    "key=@cools&cooldown=1h",
}

func newStock(m *member, prefix string) *stock {
	m.t.Helper()
	s := &stock{Prefix: prefix, Grants: map[string]grant{}}
	for name, query := range kinds {
		s.Grants[name] = m.lock(strings.ReplaceAll(query, "@", prefix) + "&detached=1h")
	}
	m.call("force", "key="+prefix+"cooling", nil)
	m.wantHeld(prefix + "cooling")
	if s.Listed = m.locks(prefix); len(s.Listed) < 7 {
		m.t.Fatalf("the listing lacks keys: %+v", s.Listed)
	}
	return s
}

// check verifies through m that the locks are unchanged.
func (s *stock) check(m *member) {
	m.t.Helper()
	if s == nil {
		return
	}
	if got := m.locks(s.Prefix); !reflect.DeepEqual(got, s.Listed) {
		m.t.Errorf("%s lists\n%+v\nand before the update it was\n%+v", m.cmd.Path, got, s.Listed)
	}
	for _, key := range []string{"plain", "shared", "right", "cooling", "semaphore&limit=3&weight=2"} {
		m.wantHeld(s.Prefix + key)
	}
}

// use checks the stock, and then ends some of its locks through their handles.
func (s *stock) use(m *member) {
	m.t.Helper()
	if s == nil {
		return
	}
	s.check(m)
	s.adopt(m)
	s.releaseRest(m)
}

// adopt ends one lock of the stock by adopting it.
func (s *stock) adopt(m *member) {
	m.t.Helper()
	var adopted grant
	old := s.Grants["adopted"]
	m.call("adopt", old.query(), &adopted)
	if adopted.Handle != old.Handle || adopted.Fence <= old.Fence {
		m.t.Errorf("Adopt returns %+v for %+v, want the same handle, and a new token", adopted, old)
	}
	m.call("downgrade", adopted.query(), nil)
	m.call("unlock", adopted.query(), nil)
}

// releaseRest releases the locks that adopt leaves, except for a cooldown.
func (s *stock) releaseRest(m *member) {
	m.t.Helper()
	for _, name := range []string{"plain", "reader", "reader 2", "units", "pair", "cools"} {
		m.call("release", s.Grants[name].query(), nil)
	}
	m.wantHeld(s.Prefix + "cools")
	s.wantFree(m)
}

// wantFree checks that the keys without a cooldown are granted again, with higher tokens.
func (s *stock) wantFree(m *member) {
	m.t.Helper()
	for _, key := range []string{"adopted", "plain", "shared", "semaphore", "left", "right"} {
		var next grant
		m.call("trylock", "key="+s.Prefix+key, &next)
		m.call("unlock", next.query(), nil)
		for _, earlier := range s.Grants {
			if next.Fence <= earlier.Fence {
				m.t.Errorf("%s gets the fence %d after %d", key, next.Fence, earlier.Fence)
			}
		}
	}
}

// useRestored is like use for a later cluster, which has restored the stock under new tokens.
// Their handles still release them.
func (s *stock) useRestored(m *member) {
	m.t.Helper()
	m.lock("key=free") // until the grace period is over, no key is granted anyway
	for _, key := range []string{"plain", "adopted", "shared", "left", "right", "cooling", "cools", "semaphore&limit=3&weight=2"} {
		m.wantHeld(s.Prefix + key)
	}
	for _, name := range []string{"plain", "adopted", "reader", "reader 2", "units", "pair", "cools"} {
		m.call("release", s.Grants[name].query(), nil)
	}
	m.wantHeld(s.Prefix + "cools")
	s.wantFree(m)
}
