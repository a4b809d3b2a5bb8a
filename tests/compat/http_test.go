package compat

import (
	"encoding/json"
	"fmt"
	"mime"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestRoutes(t *testing.T) {
	withLatest(t, func(t *testing.T, release *tree) {
		routes := func(tr *tree) facts {
			m := startCluster(t, tr, 1, setup{})[0]
			m.lock("key=stock&value=text")
			f := facts{}
			f.addRoutes(t, "Handler", m.web, release.paths("internal/dashboard"))
			return f
		}
		routes(release).keptBy(t, routes(working), "Handler: GET /status has Members")
	})
}

func TestRoutesOfTheExample(t *testing.T) {
	const example = "examples/http"
	withLatest(t, func(t *testing.T, release *tree) {
		listeners := []string{"-http", "-status"}
		routes := func(tr *tree) facts {
			addrs := ports.Pick(t, len(listeners)+1)
			args := []string{"DISTLOCK_OPEN_DASHBOARD=true", tr.command(t, example), "-bind", addrs[len(listeners)], "-expect", "1"}
			for i, flag := range listeners {
				args = append(args, flag, addrs[i])
			}
			p := startProcess(t, "env", args...)
			p.await("an order", func() bool { return request(http.MethodPost, addrs[0], "/order").status == http.StatusOK })
			f := facts{}
			for i, flag := range listeners {
				f.addRoutes(t, example+" "+flag, addrs[i], release.paths(example, "internal/dashboard"))
			}
			return f
		}
		routes(release).keptBy(t, routes(working), example+" -http: POST /order answers 200 as text/plain")
	})
}

var pathLiteral = regexp.MustCompile(`"(?:[A-Z]+ )?/?([a-z][a-z0-9_/.-]*)"`)

// paths returns each string in the Go files of dirs that could be a route. The running release
// then tells which of them are.
func (tr *tree) paths(dirs ...string) []string {
	paths := []string{"/"}
	for _, dir := range dirs {
		for _, file := range must(filepath.Glob(filepath.Join(tr.dir, dir, "*.go"))) {
			if strings.HasSuffix(file, "_test.go") {
				continue
			}
			for _, m := range pathLiteral.FindAllStringSubmatch(read(file), -1) {
				paths = append(paths, "/"+m[1])
			}
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}

// addRoutes requests all paths from a server, and describes the answers of those that exist.
func (f facts) addRoutes(t *testing.T, server, addr string, paths []string) {
	t.Helper()
	for _, path := range paths {
		for _, method := range []string{http.MethodGet, http.MethodPost} {
			a, route := request(method, addr, path), fmt.Sprintf("%s: %s %s", server, method, path)
			switch a.status {
			case 0:
				t.Fatalf("%s: got %s, want an HTTP response", route, a.body)
			case http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusNotImplemented:
				continue
			}
			kind, _, _ := mime.ParseMediaType(a.contentType) // "" if there is none
			f.add("%s answers %d as %s", route, a.status, kind)
			if kind == "application/json" {
				var fields map[string]any // nested ones depend on the moment; see TestJSONFields
				if err := json.Unmarshal([]byte(a.body), &fields); err != nil {
					t.Fatalf("%s: got error %v, want a JSON body", route, err)
				}
				for name := range fields {
					f.add("%s has %s", route, name)
				}
			}
		}
	}
}
