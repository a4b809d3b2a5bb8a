package distlock

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/godistlock/distlock/internal/dashboard"
	"github.com/godistlock/distlock/internal/metrics"
)

// Handler returns the dashboard and its HTTP endpoints. Mount it at any path, in any router:
//
//	mux.Handle("/debug/locks/", cluster.Handler())           // ServeMux
//	r.Mount("/debug/locks", cluster.Handler())               // chi
//	r.Any("/debug/locks/*any", gin.WrapH(cluster.Handler())) // gin
//
// The mount path shows the whole cluster, as HTML in a browser and as plain text in curl. These
// endpoints are served below it:
//
//   - overview, keys and jobs return the dashboard's data.
//   - metrics returns metrics in the Prometheus text format.
//   - status returns Status as JSON.
//   - livez returns 200 unless the process needs a restart: its Cluster has stopped, or its CAs or
//     its address are out of date (see Config.TLS and Config.Advertise). In those two cases the
//     Cluster keeps running, and livez passes again if the cause goes away. They don't apply to a
//     process that has never had a peer.
//   - readyz returns 200 if this process can acquire locks and its role is not about to change, and
//     otherwise explains why not. It fails as soon as LeaveWhenDone starts shutting down.
//   - startupz returns 200 once this process is ready and, if it may vote, the leader has dialed
//     it. It also passes if locks are down for all processes, or if Peers and the Witness show that
//     the cluster's only voter advertises an address that does not work. From then on, it fails
//     only on shutdown. Gate rolling updates on it: a process that cannot join or replace a voter
//     stalls the update. A lock outage keeps the application down only if neither the Witness nor
//     the addresses in Peers can confirm it, as in a witness outage without Peers. A wrong port in
//     Peers looks like a lock outage, so also check readyz when you change the port.
//     It passes under overload too, so that you can scale out, but an update may then cost locks.
//   - unlock, reform, trigger, pause and resume require Config.Operator. The dashboard uses login
//     to prompt for credentials.
//
// If your router forwards only the mount path, pass the endpoint as a query parameter, as the
// dashboard does: /debug/locks?endpoint=metrics.
//
// No request blocks for more than a second. See the [HTTP reference] for details. The handler
// exposes keys, addresses and source locations to any client, so protect it with middleware.
//
// [HTTP reference]: https://github.com/godistlock/distlock/blob/main/docs/monitoring/http.md
func (c *Cluster) Handler() http.Handler {
	c.makeHandler.Do(func() { c.handler = c.newHandler() })
	return c.handler
}

func (c *Cluster) newHandler() http.Handler {
	return &dashboard.Handler{
		Overview: c.node.Dashboard.Overview,
		Keys:     c.node.Dashboard.Keys,
		Jobs:     c.node.Dashboard.Jobs,
		LastKeys: c.node.Dashboard.LastKeys,
		LastJobs: c.node.Dashboard.LastJobs,
		Metrics:  func(w io.Writer) error { return metrics.WriteText(w, c.listMetrics()) },
		Status:   func() any { return c.Status() },
		Live:     c.checkLive,
		Ready:    c.checkReady,
		Started:  c.awaitStarted,
		Operator: c.settings.Operator,
		Force: func(ctx context.Context, operator, key string, fence uint64) error {
			return c.node.Dashboard.Force(ctx, c.sessions.Revoke, operator, key, fence)
		},
		Reform:     c.node.Dashboard.ConfirmGone,
		ControlJob: c.node.Dashboard.ControlJob,
	}
}

// checkLive implements livez.
func (c *Cluster) checkLive() error {
	if err := c.stopped(); err != nil {
		return err
	}
	if err := c.node.RestartReason(); err != nil {
		return fmt.Errorf("distlock: %w; restart this process", err)
	}
	return nil
}

// checkReady implements readyz.
func (c *Cluster) checkReady(ctx context.Context) error {
	if err := c.unready(); err != nil {
		return err
	}
	if c.draining.Load() { // locks still work, but load balancers should stop sending requests
		return ErrLeaving
	}
	if err := c.roleStable(ctx); err != nil {
		return err
	}
	if !c.node.Membership.NeedsDialBack() { // then startupz requires nothing beyond readyz
		c.node.Startup.Pass()
	}
	return nil
}

// These bound the backoff between settleRole's checks, each of which may cost the leader a commit.
const (
	minSettlePause = 100 * time.Millisecond
	maxSettlePause = 5 * time.Second
)

// settleRole runs the readyz check in the background until it first succeeds, or the process
// leaves. While a voter is missing, only processes that have never passed the check report unready.
// Without settleRole, that would include a long-running process that simply hadn't been probed yet.
func (c *Cluster) settleRole() {
	if err := c.awaitReady(c.leaving, false); err != nil {
		return
	}
	for pause := minSettlePause; ; pause = min(2*pause, maxSettlePause) {
		if err := c.checkReady(c.leaving); err == nil {
			return
		}
		select {
		case <-time.After(pause):
		case <-c.leaving.Done():
			return
		}
	}
}
