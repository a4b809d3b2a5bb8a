// Package deploytest strictly decodes the manifests in examples/kubernetes and examples/compose
// into their real types and checks them for consistency.
package deploytest

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

const (
	root = "../../.." // the repository root

	plainDockerfile   = "examples/http/Dockerfile"
	witnessDockerfile = "contrib/kubewitness/example/Dockerfile"

	leaving = 15 * time.Second // the time that the examples allow for Leave
	margin  = 5 * time.Second  // the usual margin on a sum of durations
)

// image describes the image that the Dockerfile builds.
type image struct {
	program string   // the entrypoint, built locally with the Dockerfile's command
	name    string   // the program's path in the image
	files   []string // the paths that the last stage copies into the image
	user    string
	grace   string           // the time to drain requests, unless the flag -grace sets it
	results map[string]error // cached results of accepts, by arguments
}

// images builds the image of each Dockerfile once.
var images = map[string]func() (*image, error){
	plainDockerfile:   sync.OnceValues(func() (*image, error) { return build(plainDockerfile, "plain") }),
	witnessDockerfile: sync.OnceValues(func() (*image, error) { return build(witnessDockerfile, "witness") }),
}

func build(dockerfile, program string) (*image, error) {
	text, err := os.ReadFile(filepath.Join(root, dockerfile))
	if err != nil {
		return nil, err
	}
	img := &image{program: filepath.Join(built, program), results: map[string]error{}}
	var copied []string
	for _, line := range strings.Split(string(text), "\n") {
		words := strings.Fields(line)
		switch {
		case strings.HasPrefix(line, "COPY --from"):
			made := words[len(words)-2]
			if !strings.Contains(string(text), "-o "+made+" ") && !strings.Contains(string(text), "mkdir "+made+"\n") {
				return nil, fmt.Errorf("%s: the build does not make %s", line, made)
			}
			img.files = append(img.files, words[len(words)-1])
		case strings.HasPrefix(line, "COPY "):
			copied = append(copied, words[1:len(words)-1]...)
		case strings.Contains(line, "go build"): // RUN NAME=value go build -o …
			at := slices.Index(words, "-o")
			if img.name == "" { // the first program is the entrypoint
				img.name, words[at+1] = words[at+1], img.program
			} else {
				words[at+1] = os.DevNull
			}
			cmd := exec.Command("go", words[3:]...)
			cmd.Dir, cmd.Env = root, append(os.Environ(), words[1])
			if out, err := cmd.CombinedOutput(); err != nil {
				return nil, fmt.Errorf("%s: %w\n%s", line, err, out)
			}
			module := root
			if at := slices.Index(words, "-C"); at >= 0 {
				module = filepath.Join(root, words[at+1])
			}
			if err := checkCopied(copied, module, words[len(words)-1]); err != nil {
				return nil, fmt.Errorf("%s: %w", line, err)
			}
		case strings.HasPrefix(line, "USER "):
			img.user = words[1]
		case strings.HasPrefix(line, "ENTRYPOINT ") && line != fmt.Sprintf("ENTRYPOINT [%q]", img.name):
			return nil, fmt.Errorf("%s: the program is %s", line, img.name)
		}
	}
	img.grace, err = drainTimeOf(dockerfile, img.program)
	return img, err
}

var (
	graceUsage    = regexp.MustCompile(`-grace duration\n.*\(default (\d+)s\)`)
	graceConstant = regexp.MustCompile(`drainTime = (\d+) \* time\.Second`)
)

// drainTimeOf returns how long a program drains its requests. The program with a witness has no
// flags, so its source is the only place that says.
func drainTimeOf(dockerfile, program string) (string, error) {
	pattern, read := graceUsage, exec.Command(program, "-h").CombinedOutput
	if dockerfile == witnessDockerfile {
		pattern = graceConstant
		read = func() ([]byte, error) { return os.ReadFile(filepath.Join(root, filepath.Dir(dockerfile), "main.go")) }
	}
	text, err := read()
	if err != nil {
		return "", err
	}
	seconds := pattern.FindSubmatch(text)
	if seconds == nil {
		return "", fmt.Errorf("nothing matches %s in:\n%s", pattern, text)
	}
	return string(seconds[1]) + "s", nil
}

var built string // the directory of the programs

func TestMain(m *testing.M) {
	var err error
	if built, err = os.MkdirTemp("", "deploytest"); err != nil {
		panic(err)
	}
	code := m.Run()
	os.RemoveAll(built)
	os.Exit(code)
}

// checkCopied returns an error if program needs a repository directory that is not in copied.
func checkCopied(copied []string, module, program string) error {
	cmd := exec.Command("go", "list", "-deps", "-f", "{{with .Module}}{{if or .Main .Replace}}{{$.Dir}}{{end}}{{end}}", program)
	cmd.Dir = module
	out, err := cmd.Output()
	if err != nil {
		return err
	}
	top, err := filepath.Abs(root)
	if err != nil {
		return err
	}
	dirs := strings.Fields(string(out))
	if len(dirs) < 10 {
		return fmt.Errorf("only made of %q: this looks in the wrong place", dirs)
	}
	for _, dir := range dirs {
		dir, err := filepath.Rel(top, dir)
		if err != nil {
			return err
		}
		dir = filepath.ToSlash(dir)
		if !slices.ContainsFunc(copied, func(c string) bool { return c == dir || strings.HasPrefix(dir, c+"/") || dir == "." && c == "*.go" }) {
			return fmt.Errorf("%s is not copied before", dir)
		}
	}
	return nil
}

func theImage(t *testing.T, dockerfile string) *image {
	t.Helper()
	img, err := images[dockerfile]()
	if err != nil {
		t.Fatal(err)
	}
	return img
}

func TestImage(t *testing.T) {
	t.Run("plain", func(t *testing.T) { checkImage(t, theImage(t, plainDockerfile), "-bind=:7950", "-insecure") })
	t.Run("witness", func(t *testing.T) { checkImage(t, theImage(t, witnessDockerfile)) })
}

func checkImage(t *testing.T, img *image, known ...string) {
	if img.name == "" || img.user != "65532:65532" {
		t.Errorf("the image has the program %q and runs it as %q", img.name, img.user)
	}
	if err := img.accepts(known); err != nil {
		t.Error(err)
	}
	for _, args := range [][]string{{"-bnid=:7950"}, {"-join=10"}, {"-insecure=perhaps"}} {
		if img.accepts(args) == nil {
			t.Errorf("the program knows %q", args)
		}
	}
}

// accepts returns an error if the program rejects args. It runs the program with a final -h, so the
// program parses all flags and exits.
func (img *image) accepts(args []string) error {
	key := strings.Join(args, "\x00")
	err, asked := img.results[key]
	if !asked {
		err = img.ask(args)
		img.results[key] = err
	}
	return err
}

func (img *image) ask(args []string) error {
	if len(args) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	out, err := exec.CommandContext(ctx, img.program, append(slices.Clone(args), "-h")...).CombinedOutput()
	if err != nil {
		first, _, _ := strings.Cut(string(out), "\n")
		return fmt.Errorf("the program does not know %q: %s (%w)", args, first, err)
	}
	return nil
}

// command holds the flags of one shop. Each flag is written as a single argument.
type command map[string]string

// parse parses args and returns their faults, where possible as the program's own messages.
func (img *image) parse(args []string) (command, []string) {
	var faults []string
	if err := img.accepts(args); err != nil {
		faults = append(faults, err.Error())
	}
	c := command{}
	for _, arg := range args {
		name, value, _ := strings.Cut(arg, "=")
		if !strings.HasPrefix(name, "-") {
			faults = append(faults, fmt.Sprintf("%q is not a flag and hides the flags after it", arg))
		}
		c[strings.TrimLeft(name, "-")] = value
	}
	return c, faults
}

func (c command) seconds(flag string) time.Duration {
	d, _ := time.ParseDuration(c[flag]) // the checks reject 0 where it matters
	return d
}

func (c command) number(flag string) int {
	n, _ := strconv.Atoi(c[flag])
	return n
}

func (c command) port(flag string) int {
	_, port, _ := net.SplitHostPort(c[flag])
	n, _ := strconv.Atoi(port)
	return n
}

// secretName is the environment variable that holds the secret.
const secretName = "DISTLOCK_SECRET"

// check returns the faults of c that matter with and without a witness.
func (c command) check() (faults []string) {
	fault := func(format string, args ...any) { faults = append(faults, fmt.Sprintf(format, args...)) }
	if _, insecure := c["insecure"]; insecure {
		fault("-insecure admits any peer that reaches -bind=%s", c["bind"])
	}
	for _, flag := range []string{"bind", "http"} {
		if host, _, err := net.SplitHostPort(c[flag]); err != nil || host != "" {
			fault("-%s=%s is not every address of the container", flag, c[flag])
		}
	}
	if c.seconds("grace") == 0 {
		fault("-grace=%s: no request may finish", c["grace"])
	}
	return faults
}

// checkPeers returns the faults of c without a witness. shops is the number of processes.
func (c command) checkPeers(shops int) (faults []string) {
	fault := func(format string, args ...any) { faults = append(faults, fmt.Sprintf(format, args...)) }
	least := 3 // with a name that lists all shops
	if strings.Contains(c["peers"], ",") {
		least = max(2, shops-1) // with a fixed list
	}
	if expect := c.number("expect"); expect < least || expect > shops {
		fault("-expect=%d of %d shops: two clusters could form, or none", expect, shops)
	}
	if c["peers"] == "" {
		fault("without -peers each shop is a cluster of its own")
	}
	for _, peer := range strings.Split(c["peers"], ",") {
		if !strings.HasSuffix(peer, ":"+strconv.Itoa(c.port("bind"))) {
			fault("peer %q is not on the port of -bind=%s", peer, c["bind"])
		}
	}
	if c.seconds("join") < 5*time.Minute {
		fault("-join=%s: shops in restart backoff may never meet", c["join"])
	}
	return faults
}

// stopping returns the longest time that a shop needs to exit after SIGTERM.
func (c command) stopping() time.Duration { return c.seconds("grace") + leaving }

// below reports whether dir is a subdirectory of mount. The root of a new volume may be writable
// for everybody, which the library refuses.
func below(dir, mount string) bool {
	return strings.HasPrefix(dir, strings.TrimSuffix(mount, "/")+"/")
}

// breakage is a change to a valid file, and the fault that the checker must report.
type breakage struct{ old, broken, fault string }

// requireDetected applies each breakage to text and fails the test unless check reports it. This
// proves that the checker can find faults.
func requireDetected(t *testing.T, text string, breakages []breakage, check func(text string) []string) {
	t.Helper()
	for _, b := range breakages {
		broken := strings.Replace(text, b.old, b.broken, 1)
		if broken == text {
			t.Errorf("nothing to break: no %q", b.old)
			continue
		}
		faults := check(broken)
		if !slices.ContainsFunc(faults, func(f string) bool { return strings.Contains(f, b.fault) }) {
			t.Errorf("%q instead of %q: got %q; want a fault that says %q", b.broken, b.old, faults, b.fault)
		}
	}
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, path))
	if err != nil {
		t.Fatal(err)
	}
	return strings.ReplaceAll(string(text), "\r\n", "\n")
}
