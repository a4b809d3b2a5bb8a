package session

import (
	"fmt"
	"path"
	"runtime"
	"slices"
	"strings"
	"sync"

	"github.com/godistlock/distlock/internal/wire"
)

// siteFrames is the number of stack frames in a call site. One isn't enough, because programs often
// acquire all their locks through the same helper.
const siteFrames = 4

// CallSite describes the application's stack frames that led into this library, innermost first. It
// returns "" if the library was called directly by a go statement.
func (m *Manager) CallSite() string {
	var stack callStack
	runtime.Callers(2, stack[:])
	return m.sites.describe(stack)
}

type callStack [16]uintptr

// maxCallSites bounds the callSites cache, because a recursive program can have any number of
// distinct stacks.
const maxCallSites = 256

// callSites caches the results of describeStack, which would be the most expensive step of a lock
// call. The zero value is ready for use.
type callSites struct {
	mu    sync.Mutex // guards texts
	texts map[callStack]string
}

func (s *callSites) describe(stack callStack) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	text, known := s.texts[stack]
	if !known {
		if s.texts == nil || len(s.texts) == maxCallSites {
			s.texts = make(map[callStack]string)
		}
		text = describeStack(slices.Clone(stack[:])) // cloned so that stack doesn't escape to the heap
		s.texts[stack] = text
	}
	return text
}

// describeStack returns a string such as "shop/locks.go:12 from shop/orders.go:40", at most
// wire.MaxWhere bytes long. stack may be padded with zeros.
func describeStack(stack []uintptr) string {
	if end := slices.Index(stack, 0); end >= 0 {
		stack = stack[:end]
	}
	frames := runtime.CallersFrames(stack)
	site := ""
	for shown := 0; shown < siteFrames; {
		frame, _ := frames.Next()
		if frame.PC == 0 {
			break
		}
		if !isApplication(frame) {
			continue
		}
		line := fmt.Sprintf("%s/%s:%d", path.Base(path.Dir(frame.File)), path.Base(frame.File), frame.Line)
		if site == "" {
			site = strings.ToValidUTF8(line[max(0, len(line)-wire.MaxWhere):], "")
		} else if longer := site + " from " + line; len(longer) <= wire.MaxWhere {
			site = longer
		} else {
			break
		}
		shown++
	}
	return site
}

// plumbing lists the prefixes of functions that are omitted from call sites, because they reveal
// nothing about what a lock is for.
var plumbing = []string{"github.com/godistlock/distlock.", "github.com/godistlock/distlock/internal/", "runtime.", "sync.", "testing.", "net/http."}

func isApplication(frame runtime.Frame) bool {
	isPlumbing := slices.ContainsFunc(plumbing, func(prefix string) bool { return strings.HasPrefix(frame.Function, prefix) })
	return !isPlumbing || strings.HasSuffix(frame.File, "_test.go")
}
