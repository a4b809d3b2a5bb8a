// Package clientgo tests the switch from client-go's leader election that is described in
// docs/migrating.md. tests/manual checks that the page shows the code in this file.
//
// The module is not published. It is in the contrib workspace because client-go takes minutes to
// compile, and here it shares that build with kubewitness.
package clientgo

import (
	"context"
	"log/slog"

	"k8s.io/client-go/tools/leaderelection"

	"github.com/godistlock/distlock"
)

func leadWithBoth(ctx context.Context, old leaderelection.LeaderElectionConfig, cluster *distlock.Cluster, job func(context.Context) error) {
	ctx, resign := context.WithCancel(ctx)
	defer resign()
	old.Callbacks.OnStartedLeading = func(leading context.Context) {
		defer resign() // a process that cannot run the job must not keep the Lease
		if err := cluster.RunSingleton(leading, "controller", job); err != nil {
			slog.Default().Error("cannot run the controller", "error", err)
		}
	}
	leaderelection.RunOrDie(ctx, old)
}
