//go:build long && linux

package kube

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	locksPort  = ":7950" // also the end of a default Name
	shopPort   = ":8080"
	statusPort = ":8090"

	adminPassword = "pw"
)

var client = http.Client{Timeout: 15 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}

// pod is a Pod as it was when the test listed it.
type pod struct{ *corev1.Pod }

func (p pod) String() string { return p.Name }

func (p pod) isReady() bool {
	return slices.ContainsFunc(p.Status.Conditions, func(c corev1.PodCondition) bool {
		return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue
	})
}

// ask returns the body of the answer, and an error unless its status is 200.
func (p pod) ask(method, portAndPath string) (string, error) {
	if p.Status.PodIP == "" {
		return "", fmt.Errorf("%v has no address", p)
	}
	request, err := http.NewRequest(method, "http://"+p.Status.PodIP+portAndPath, nil)
	if err != nil {
		return "", err
	}
	request.SetBasicAuth("operator", adminPassword)
	response, err := client.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%v%s: %s: %s", p, portAndPath, response.Status, body)
	}
	return string(body), err
}

func (p pod) page(path string) (string, error) { return p.ask(http.MethodGet, statusPort+path) }

func (p pod) order() (string, error) { return p.ask(http.MethodPost, shopPort+"/order") }

// status is a pod's view of its cluster.
type status struct {
	Role, Leader string
	Members      []struct{ Name string }
}

func (p pod) status() (view status, err error) {
	text, err := p.page("/status")
	if err == nil {
		err = json.Unmarshal([]byte(text), &view)
	}
	return view, err
}

// pods returns the shop's pods in the order of their names, also those that are stopping.
func (s *shop) pods() (pods []pod) {
	list, err := s.api.CoreV1().Pods(s.namespace).List(s.ctx, metav1.ListOptions{LabelSelector: "app.kubernetes.io/name=shop"})
	s.must(err)
	for _, item := range list.Items {
		pods = append(pods, pod{&item})
	}
	return pods
}

func byNode(pods []pod) map[string][]pod {
	on := map[string][]pod{}
	for _, p := range pods {
		on[p.Spec.NodeName] = append(on[p.Spec.NodeName], p)
	}
	return on
}

func hasPod(pods []pod, name string) bool {
	return slices.ContainsFunc(pods, func(p pod) bool { return p.Name == name })
}

func (s *shop) awaitPods(count int) (pods []pod) {
	s.t.Helper()
	s.await(patience, func() error {
		pods = s.pods()
		if len(pods) != count {
			return fmt.Errorf("the pods are %v; want %d", pods, count)
		}
		return nil
	})
	return pods
}

// awaitVoters waits until three pods vote, and returns them with the leader first.
func (s *shop) awaitVoters() (voters []pod) {
	s.t.Helper()
	s.await(patience, func() error {
		var leaders, followers []pod
		for _, p := range s.pods() {
			status, err := p.status()
			if err != nil {
				return err
			}
			if strings.TrimSuffix(status.Leader, locksPort) == p.Name {
				leaders = append(leaders, p)
			} else if status.Role == "voter" {
				followers = append(followers, p)
			}
		}
		if len(leaders) != 1 || len(followers) != 2 {
			return fmt.Errorf("%v lead, and %v also vote", leaders, followers)
		}
		voters = append(leaders, followers...)
		return nil
	})
	return voters
}

// sell waits until each pod has taken an order. Each order must have a greater fence.
func (s *shop) sell(pods ...pod) {
	s.t.Helper()
	for _, p := range pods {
		var answer string
		s.await(patience, func() (err error) {
			answer, err = p.order()
			return err
		})
		var fence uint64
		if _, err := fmt.Sscanf(answer, "sold under fence %d", &fence); err != nil || fence <= s.fence {
			s.t.Fatalf("%q follows the fence %d", answer, s.fence)
		}
		s.fence = fence
	}
}
