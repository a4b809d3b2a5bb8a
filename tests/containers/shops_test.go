//go:build long && linux

package containers

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

var lab = flag.String("lab", "", "the directory of the lab in which this program runs; the script run sets it")

const (
	patience     = time.Minute     // for events whose time no scenario measures
	commandLimit = 5 * time.Minute // a first image build compiles the library
	poll         = 200 * time.Millisecond
)

// client opens a connection for each request, because containers come and go.
var client = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: patience}

// shop is one of an example's three containers.
type shop struct {
	name           string // its Compose service, or its Nomad node
	web, dashboard string // URLs
}

// example is a directory of examples, as its operator sees it. Scenarios run one at a time, because
// they measure times, and use the same ports.
type example struct {
	t      *testing.T
	dir    string
	shops  []shop
	tokens tokens
}

func newExample(t *testing.T, name string) *example {
	if *lab == "" {
		t.Skip("the scenarios need the lab of tests/containers/run")
	}
	return &example{t: t, dir: filepath.Join(*lab, "source", "examples", name)}
}

// headerCommands returns the blocks of commands in the comment at the top of a file.
func (e *example) headerCommands(file string, want int) []string {
	e.t.Helper()
	header := regexp.MustCompile(`^(#.*\n)*`).FindString(e.read(filepath.Join(e.dir, file)))
	blocks := regexp.MustCompile(`(?m)(^#   .*\n)+`).FindAllString(header, -1)
	if len(blocks) != want {
		e.t.Fatalf("got %d blocks of commands in the header of %s, want %d", len(blocks), file, want)
	}
	for i, block := range blocks {
		blocks[i] = regexp.MustCompile(`(?m)^#   `).ReplaceAllString(block, "")
	}
	return blocks
}

// run runs commands in a new shell in the example's directory, and returns their output.
func (e *example) run(commands string) string {
	e.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), commandLimit) // also used in cleanups
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-euc", commands)
	cmd.Dir = e.dir
	cmd.WaitDelay = time.Second
	output, err := cmd.CombinedOutput()
	if err != nil {
		e.t.Fatalf("%s: %v: %s", commands, err, output)
	}
	return strings.TrimSpace(string(output))
}

func (e *example) must(err error) {
	e.t.Helper()
	if err != nil {
		e.t.Fatal(err)
	}
}

func (e *example) read(path string) string {
	e.t.Helper()
	text, err := os.ReadFile(path)
	e.must(err)
	return string(text)
}

func (e *example) saveLogs(text string) {
	e.t.Helper()
	e.must(os.WriteFile(filepath.Join(*lab, "logs", e.t.Name()+".log"), []byte(text), 0o644))
}

// await calls try until it succeeds.
func (e *example) await(try func() error) {
	e.t.Helper()
	end := time.Now().Add(patience)
	for err := try(); err != nil; err = try() {
		if time.Now().After(end) {
			e.t.Fatalf("after %v: %v", patience, err)
		}
		time.Sleep(poll)
	}
}

// settle waits until all shops are voters of one cluster, and has each sell an item. It returns the
// leader and the followers.
func (e *example) settle() (leader shop, followers []shop) {
	e.t.Helper()
	e.await(func() (err error) {
		leader, err = e.commonLeader()
		return err
	})
	for _, s := range e.shops {
		e.must(e.order(e.t.Context(), s))
	}
	return leader, slices.DeleteFunc(slices.Clone(e.shops), func(s shop) bool { return s == leader })
}

// commonLeader returns an error unless each shop is ready, with three voters and the same leader.
func (e *example) commonLeader() (shop, error) {
	byName := map[string]shop{}
	var leaders []string
	for _, s := range e.shops {
		page, err := request(e.t.Context(), http.MethodGet, s.dashboard+"/")
		if err != nil {
			return shop{}, err
		}
		status, err := s.status(e.t.Context())
		if err != nil {
			return shop{}, err
		}
		if !status.Ready || !strings.Contains(page, "Voters 3 of 3") {
			return shop{}, fmt.Errorf("%s is not ready, or lacks a voter:\n%s", s.name, page)
		}
		byName[status.Name] = s
		leaders = append(leaders, status.Leader)
	}
	leader, known := byName[leaders[0]]
	if !known || slices.Min(leaders) != slices.Max(leaders) {
		return shop{}, fmt.Errorf("got the leaders %q, want one of the shops", leaders)
	}
	return leader, nil
}

// status is a part of distlock.Status, so that the scenarios compile without the library.
type status struct {
	Name, Leader string
	Ready        bool
}

func (s shop) status(ctx context.Context) (status, error) {
	var result status
	text, err := request(ctx, http.MethodGet, s.dashboard+"/status")
	if err != nil {
		return result, err
	}
	err = json.Unmarshal([]byte(text), &result)
	return result, err
}

// refusal is a response whose status is not 200.
type refusal string

func (r refusal) Error() string { return string(r) }

func request(ctx context.Context, method, url string) (string, error) {
	req, err := http.NewRequestWithContext(ctx, method, url, nil)
	if err != nil {
		return "", err
	}
	resp, err := client.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK {
		return "", refusal(fmt.Sprintf("%s: %s: %s", url, resp.Status, body))
	}
	return string(body), err
}

func (e *example) wantNoLostSession(logs string) {
	e.t.Helper()
	for line := range strings.Lines(logs) {
		if strings.Contains(line, "session lost") {
			e.t.Errorf("got log line %q, want no lost sessions", line)
		}
	}
}
