//go:build linux

package workload

import (
	"context"
	"crypto/rand"
	"net/http"
	"os"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	typed "k8s.io/client-go/kubernetes/typed/coordination/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"

	"github.com/godistlock/distlock/tests/kube/history"
	"github.com/godistlock/distlock/tests/kube/plan"
)

// This file has what the scenarios compare the library with.

// campaign runs client-go's election with the times of Kubernetes' own controllers, until ctx ends.
func campaign(ctx context.Context) {
	cfg, err := rest.InClusterConfig()
	must(err)
	cfg.Timeout = 5 * time.Second
	namespace, err := os.ReadFile("/var/run/secrets/kubernetes.io/serviceaccount/namespace")
	must(err)
	election := leaderelection.LeaderElectionConfig{
		Lock: &resourcelock.LeaseLock{
			LeaseMeta:  metav1.ObjectMeta{Name: plan.Lease, Namespace: string(namespace)},
			Client:     typed.NewForConfigOrDie(cfg),
			LockConfig: resourcelock.ResourceLockConfig{Identity: pod + "_" + rand.Text()},
		},
		LeaseDuration:   15 * time.Second,
		RenewDeadline:   10 * time.Second,
		RetryPeriod:     2 * time.Second,
		ReleaseOnCancel: true,
		Callbacks: leaderelection.LeaderCallbacks{
			OnStartedLeading: func(tenure context.Context) {
				repeat(tenure, func() { reportUnlessEnded(tenure, history.Event{Kind: history.Led}) })
			},
			OnStoppedLeading: func() {},
		},
	}
	repeat(ctx, func() { leaderelection.RunOrDie(ctx, election) })
}

// serveProbes is the fastest possible application: it passes all probes at once, and dies of
// SIGTERM. It never returns.
func serveProbes() {
	pass := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	go func() { must(http.ListenAndServe(os.Getenv("SHOP_HTTP"), pass)) }()
	must(http.ListenAndServe(os.Getenv("SHOP_ADMIN"), pass))
}
