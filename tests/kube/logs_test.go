//go:build long && linux

package kube

import (
	"bufio"
	"encoding/json"
	"io"
	"math"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock/tests/kube/history"
)

// logs has the output of all containers that a namespace has had. It reads the nodes' disks, so it
// needs no API server.
type logs struct {
	t       *testing.T
	dir     string
	offsets map[string]int64 // by file: how much has been read
	events  history.History
	others  []string // the lines that are no events, each with its file's name
}

func followLogs(t *testing.T, namespace string) *logs {
	l := &logs{t: t, dir: filepath.Join(*lab, "logs", namespace), offsets: map[string]int64{}}
	if err := os.Mkdir(l.dir, 0o755); err != nil {
		t.Fatal(err)
	}
	var linker sync.WaitGroup
	linker.Go(func() {
		for ; t.Context().Err() == nil; time.Sleep(poll) {
			l.link(namespace)
		}
	})
	t.Cleanup(linker.Wait)
	return l
}

// link gives each log a second name, because the kubelet deletes the first with the pod.
func (l *logs) link(namespace string) {
	files, _ := filepath.Glob(filepath.Join(*lab, "node?/log/pods", namespace+"_*/*/*.log"))
	for _, file := range files {
		_, name, _ := strings.Cut(file, namespace+"_")
		err := os.Link(file, filepath.Join(l.dir, strings.ReplaceAll(name, "/", "_")))
		if err != nil && !os.IsExist(err) && !os.IsNotExist(err) {
			l.t.Errorf("Link() = %v, want nil, ErrExist or ErrNotExist", err)
		}
	}
}

func (l *logs) history() history.History {
	l.update()
	return l.events
}

// containing returns the lines of the library and the example that have a text.
func (l *logs) containing(text string) (lines []string) {
	l.update()
	for _, line := range l.others {
		if strings.Contains(line, text) {
			lines = append(lines, line)
		}
	}
	return lines
}

func (l *logs) update() {
	files, _ := filepath.Glob(filepath.Join(l.dir, "*.log"))
	for _, file := range files {
		if err := l.readNewLines(file); err != nil {
			l.t.Fatalf("reading %s: got error %v, want nil", file, err)
		}
	}
}

func (l *logs) readNewLines(file string) error {
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer f.Close()
	lines := bufio.NewReader(io.NewSectionReader(f, l.offsets[file], math.MaxInt32))
	for {
		line, err := lines.ReadString('\n')
		if err == io.EOF {
			return nil // the next call reads an incomplete line again
		} else if err != nil {
			return err
		}
		l.offsets[file] += int64(len(line))
		_, text, isEvent := strings.Cut(line, " stdout F "+history.Prefix)
		if !isEvent {
			l.others = append(l.others, filepath.Base(file)+": "+line)
			continue
		}
		var e history.Event
		if err := json.Unmarshal([]byte(text), &e); err != nil {
			return err
		}
		l.events = append(l.events, e)
	}
}
