//go:build long && linux

package kubewitness

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

const (
	ttl      = 2 * time.Second
	takeover = 3*ttl + 5*time.Second // WitnessTimeout, SessionTTL and the promised margin
	patience = time.Minute
)

// container has the fields of the Deployment's container that the test uses.
type container struct {
	Args []string
	Env  []struct {
		Name      string
		ValueFrom struct{ FieldRef struct{ FieldPath string } }
	}
	Ports []struct {
		Name          string
		ContainerPort int
	}
	StartupProbe, ReadinessProbe, LivenessProbe probe
}

type probe struct{ HTTPGet struct{ Path, Port string } }

// kubelet runs the example as deployment.yaml says. Each pod has a new name and a new loopback
// address, and a mount namespace with the files of its service account.
type kubelet struct {
	container
	t               *testing.T
	mount           mount
	program, subnet string
	pods            int
	fence           uint64 // of the last order
}

type pod struct {
	ip, log string
	cmd     *exec.Cmd
}

const mountAccount = `mount -t tmpfs tmpfs /var/run && mkdir -p /var/run/secrets/kubernetes.io &&
	ln -s "$0" /var/run/secrets/kubernetes.io/serviceaccount && exec "$@"`

func (k *kubelet) command(args ...string) *exec.Cmd {
	return exec.Command("unshare", append([]string{"--map-root-user", "--mount", "sh", "-c", mountAccount, k.mount.dir}, args...)...)
}

func newKubelet(t *testing.T, oldNew ...string) *kubelet {
	n := theServer(t).deploy(t, oldNew...)
	var deployment struct {
		Spec struct {
			Template struct {
				Spec struct{ Containers []container }
			}
		}
	}
	n.do(http.MethodGet, "/apis/apps/v1/namespaces/%s/deployments/shop", "", &deployment)
	k := &kubelet{
		container: deployment.Spec.Template.Spec.Containers[0], t: t, mount: n.mount(),
		subnet: fmt.Sprintf("127.%d.%d.", 1+rand.N(250), rand.N(250)),
	}
	if out, err := k.command("true").CombinedOutput(); err != nil {
		t.Skipf("no mount namespace for a pod: %v: %s", err, out)
	}
	k.program = build(t, "./example")
	return k
}

func build(t *testing.T, pkg string) string {
	program := filepath.Join(t.TempDir(), "shop")
	if out, err := exec.Command("go", "build", "-ldflags=-w", "-o", program, pkg).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return program
}

func (k *kubelet) start() *pod { return k.run(k.program, "-ttl="+ttl.String()) }

// run starts a pod with a program, and with more flags than the manifest has.
func (k *kubelet) run(program string, flags ...string) *pod {
	k.pods++
	p, name := &pod{ip: fmt.Sprint(k.subnet, k.pods)}, fmt.Sprint("shop-", k.pods)
	host, port, _ := net.SplitHostPort(k.mount.addr)
	env := []string{"PATH=" + os.Getenv("PATH"), "KUBERNETES_SERVICE_HOST=" + host, "KUBERNETES_SERVICE_PORT=" + port}
	fields := map[string]string{
		"metadata.name": name, "metadata.labels['topology.kubernetes.io/zone']": fmt.Sprint("zone-", k.pods%3),
		"": "the value of the Secret, with 32 bytes or more",
	}
	oldNew := []string{"=:", "=" + p.ip + ":"}
	for _, e := range k.Env {
		value := fields[e.ValueFrom.FieldRef.FieldPath]
		env, oldNew = append(env, e.Name+"="+value), append(oldNew, "$("+e.Name+")", value)
	}
	args := append([]string{program}, flags...)
	for _, arg := range k.Args {
		args = append(args, strings.NewReplacer(oldNew...).Replace(arg))
	}
	p.log = filepath.Join(k.t.TempDir(), "log")
	log, err := os.Create(p.log)
	if err != nil {
		k.t.Fatal(err)
	}
	defer log.Close()
	p.cmd = k.command(args...)
	p.cmd.Env, p.cmd.Stderr, p.cmd.SysProcAttr = env, log, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := p.cmd.Start(); err != nil {
		k.t.Fatal(err)
	}
	k.t.Cleanup(func() {
		if p.kill(); k.t.Failed() {
			text, _ := os.ReadFile(p.log)
			k.t.Logf("the log of %s:\n%s", name, text)
		}
	})
	return p
}

func (p *pod) kill() {
	p.cmd.Process.Kill()
	p.cmd.Wait()
}

// stop sends SIGTERM to all pods at once, and waits for them.
func (k *kubelet) stop(pods ...*pod) {
	k.t.Helper()
	for _, p := range pods {
		p.cmd.Process.Signal(syscall.SIGTERM)
	}
	for _, p := range pods {
		late := time.AfterFunc(patience, func() { p.cmd.Process.Kill() })
		if err := p.cmd.Wait(); !late.Stop() || err != nil {
			k.t.Fatalf("%s after SIGTERM: %v", p.ip, err)
		}
	}
}

func (k *kubelet) ask(p *pod, method, portName, path string) (string, error) {
	for _, port := range k.Ports {
		if port.Name != portName {
			continue
		}
		r, _ := http.NewRequestWithContext(within(k.t, patience), method, fmt.Sprintf("http://%s:%d%s", p.ip, port.ContainerPort, path), nil)
		resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(r)
		if err != nil {
			return "", err
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		if resp.StatusCode != http.StatusOK {
			err = fmt.Errorf("%s of %s: %s: %s", path, p.ip, resp.Status, body)
		}
		return string(body), err
	}
	return "", errors.New("no port " + portName)
}

func (k *kubelet) probe(p *pod, which probe) error {
	_, err := k.ask(p, http.MethodGet, which.HTTPGet.Port, which.HTTPGet.Path)
	return err
}

// sell waits until each pod passes its startupProbe and sells under a greater fence.
func (k *kubelet) sell(limit time.Duration, pods ...*pod) {
	k.t.Helper()
	end := time.Now().Add(limit)
	for _, p := range pods {
		var fence uint64
		eventually(k.t, time.Until(end), func() error {
			if err := k.probe(p, k.StartupProbe); err != nil {
				return err
			}
			body, err := k.ask(p, http.MethodPost, "http", "/order")
			if err == nil {
				_, err = fmt.Sscanf(body, "sold under fence %d", &fence)
			}
			return err
		})
		if fence <= k.fence {
			k.t.Fatalf("the fence %d follows %d", fence, k.fence)
		}
		k.fence = fence
	}
}

// wantTakeovers checks the counter in the Lease.
func (k *kubelet) wantTakeovers(want int) {
	k.t.Helper()
	var record struct{ Takeovers int }
	text, _, err := k.mount.witness(k.t).Load(k.t.Context(), group)
	if err := errors.Join(err, json.Unmarshal(text, &record)); err != nil || record.Takeovers != want {
		k.t.Fatalf("the record is %s, %v; want %d takeovers", text, err, want)
	}
}

func TestLongDeploymentHealsItself(t *testing.T) {
	t.Parallel()
	k := newKubelet(t)
	pods := []*pod{k.start(), k.start(), k.start()}
	k.sell(patience, pods...)
	eventually(t, patience, func() error {
		status, err := k.ask(pods[0], http.MethodGet, "status", "/status")
		if err == nil && strings.Count(status, `"voter"`) != 4 { // its own role, and three members
			err = errors.New("not three voters: " + status)
		}
		return err
	})

	t.Log("two of three pods die")
	pods[1].kill()
	pods[2].kill()
	killed := time.Now()
	pods = []*pod{pods[0], k.start(), k.start()}
	eventually(t, patience, func() error { // the survivor notices the loss
		if k.probe(pods[0], k.StartupProbe) == nil {
			return errors.New("the survivor is ready without a majority")
		}
		return nil
	})
	if err := errors.Join(k.probe(pods[0], k.ReadinessProbe), k.probe(pods[0], k.LivenessProbe)); err != nil {
		t.Errorf("the survivor would leave its Service: %v", err)
	}
	if k.probe(pods[1], k.StartupProbe) == nil {
		t.Error("a new pod does not hold back a rolling update")
	}
	k.sell(takeover-time.Since(killed), pods[0])
	k.sell(patience, pods...)
	k.wantTakeovers(1)

	t.Log("scale to one replica, and update it")
	k.stop(pods[1:]...)
	k.sell(patience, pods[0])
	next := k.start()
	k.sell(patience, next)
	k.stop(pods[0])
	k.sell(patience, next)
	k.wantTakeovers(1)

	t.Log("the only pod dies")
	next.kill()
	next = k.start()
	k.sell(takeover, next)
	k.wantTakeovers(2)

	t.Log("scale to zero and back")
	k.stop(next)
	k.sell(patience, k.start())
	k.wantTakeovers(2)
}

func TestLongPodNamesTheMissingRole(t *testing.T) {
	t.Parallel()
	k := newKubelet(t, "- -group=shop", "- -group=other")
	p := k.start()
	eventually(t, patience, func() error {
		if err := k.probe(p, k.StartupProbe); err == nil {
			t.Fatal("the pod is ready without its Lease")
		} else if text := err.Error(); !strings.Contains(text, "is forbidden") || !strings.Contains(text, "RoleBinding") {
			return err
		}
		if text, _ := os.ReadFile(p.log); !strings.Contains(string(text), "is forbidden") {
			return errors.New("the log does not name the cause")
		}
		return nil
	})
}

// The test follows "Adding the witness" in docs/upgrading.md.
func TestLongAddingTheWitness(t *testing.T) {
	t.Parallel()
	k := newKubelet(t, "- -group=shop", "", "resourceNames: [shop]", "resourceNames: [shop, distlock]")
	peers := func() string { // as the headless Service: the newest three pods and the next one
		var addrs []string
		for i := max(k.pods-2, 1); i <= max(k.pods+1, 3); i++ {
			addrs = append(addrs, fmt.Sprint(k.subnet, i, ":7950"))
		}
		return "-peers=" + strings.Join(addrs, ",")
	}
	var pods []*pod
	plain := build(t, "github.com/godistlock/distlock/examples/http")
	for range 3 {
		pods = append(pods, k.run(plain, peers(), "-expect=3"))
	}
	k.sell(patience, pods...)
	replace := func(flags ...string) {
		next := k.run(k.program, flags...)
		k.sell(patience, next)
		if status, err := k.ask(next, http.MethodGet, "status", "/status"); !strings.Contains(status, pods[0].ip+":") {
			t.Fatalf("%s is not in the cluster of %s: %s %v", next.ip, pods[0].ip, status, err)
		}
		k.stop(pods[0])
		pods = append(pods[1:], next)
		k.sell(patience, pods...)
	}
	for range 3 {
		replace(peers(), "-expect=3")
	}
	w := k.mount.witness(t)
	eventually(t, patience, func() error {
		record, _, err := w.Load(t.Context(), "distlock")
		if err == nil && len(record) == 0 {
			err = errors.New("no Lease")
		}
		return err
	})
	replace()
}
