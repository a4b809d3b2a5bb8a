package compat

import (
	"crypto/rand"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

// fencedKeys are the keys that a release stores fences for. Redis places a key by its braces.
var fencedKeys = []string{"stock:sku-42", "{sku-42}:sold", "größe 'a' \"b\""}

// fenceSpace is a table or a key prefix in a store. Its methods run programs/fences on it.
type fenceSpace struct {
	t          *testing.T
	store      store
	kind, name string
}

func newFenceSpace(t *testing.T, kind, name string) fenceSpace {
	return fenceSpace{t: t, store: stores[kind](t), kind: kind, name: name}
}

// do runs an action with the build of tr, and returns its result.
func (s fenceSpace) do(tr *tree, action ...string) string {
	s.t.Helper()
	command := []string{tr.program(s.t, "programs/fences"), s.kind, s.store.address(), s.name}
	return run(s.t, append(command, action...)...)
}

func (s fenceSpace) want(tr *tree, want string, action ...string) {
	s.t.Helper()
	if got := s.do(tr, action...); got != want {
		s.t.Errorf("%s: %q gives %q, want %q", tr.name, action, got, want)
	}
}

// isPrunedBy reports whether fill leaves a pruned key.
func (s fenceSpace) isPrunedBy(release *tree) bool {
	_, isSQL := s.store.(sqlStore)
	return isSQL && release.prunes()
}

// fill lets the release store the fence 100 for each key.
func (s fenceSpace) fill(release *tree) {
	s.t.Helper()
	s.want(release, "ok", "create")
	if s.isPrunedBy(release) {
		s.want(release, "ok", "write", "pruned", "50")
		s.want(release, "ok", "prune")
	}
	for _, key := range fencedKeys {
		s.want(release, "ok", "write", key, "100")
	}
}

// takeTurns lets the builds write, one after the other, to the keys that the release has filled.
// Each must reject the fences that are older than those of the one before.
func (s fenceSpace) takeTurns(release *tree, builds ...*tree) {
	s.t.Helper()
	s.want(working, "ok", "create")
	for _, key := range fencedKeys {
		for i, tr := range builds {
			stored := 100 * (i + 1)
			s.want(tr, "stale", "write", key, fmt.Sprint(stored-1))
			if s.kind == "s3" || s.kind == "redis" {
				s.want(tr, fmt.Sprint("written under ", stored), "read", key)
			}
			s.want(tr, "ok", "write", key, fmt.Sprint(stored))
			s.want(tr, "ok", "write", key, fmt.Sprint(stored+100))
		}
	}
	if s.isPrunedBy(release) {
		s.want(working, "stale", "write", "pruned", "49")
	}
}

// The release stores fences first. Then both builds take turns, as in a rolling update.
func TestStoredFences(t *testing.T) {
	withLatest(t, func(t *testing.T, release *tree) {
		for kind := range stores {
			t.Run(kind, func(t *testing.T) {
				s := newFenceSpace(t, kind, "compat_"+strings.ToLower(rand.Text()))
				s.fill(release)
				s.takeTurns(release, working, release, working)
			})
		}
	})
}

// recordedSpace is the table or key prefix in fences.json. It cannot vary, because Redis derives
// the place of a fence from the whole key.
const recordedSpace = "recorded_fences"

// writeFences records what the release leaves in each kind of store.
func writeFences(t *testing.T, release *tree, dir string) {
	all := map[string]contents{}
	for kind := range stores {
		s := newFenceSpace(t, kind, recordedSpace)
		s.store.restore(nil)
		s.fill(release)
		all[kind] = s.store.dump(func() string { return s.do(release, "schema") })
	}
	writeJSON(t, filepath.Join(dir, "fences.json"), all)
}

// restoreFences lets the working tree continue with the recorded contents of a store.
func restoreFences(t *testing.T, release *tree, kind string) {
	var all map[string]contents
	decode(t, read(release.stored("fences.json")), &all)
	s := newFenceSpace(t, kind, recordedSpace)
	s.store.restore(all[kind])
	s.takeTurns(release, working)
}
