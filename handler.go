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
// That path shows the whole cluster: as a page in a browser, and as text in curl. Below it are:
//
//   - overview, keys and jobs, the data of the page.
//   - metrics, in the Prometheus text format.
//   - status, which is Status as JSON.
//   - livez, which is 200 until the Cluster has stopped.
//   - readyz, which is 200 if this process can take locks and its role is not about to change.
//     Otherwise the answer names the reason. It fails as soon as LeaveWhenDone begins the stop.
//   - startupz, which is 200 once this process has been ready, or has found that the locks are down
//     for all processes. In a rolling update, wait for it before you stop the next process. So a
//     process that cannot join holds the update back, but an outage of the locks does not keep the
//     application down. After that, it fails only when the process stops. A wrong port in Peers
//     looks like such an outage, so check readyz when you change it.
//   - unlock, reform, trigger, pause and resume, which need Config.Operator, and login, with which
//     the page asks for its credentials.
//
// If the router passes on only the path itself, name the endpoint in a parameter, as the page does:
// /debug/locks?endpoint=metrics.
//
// No request blocks for more than a second. The [HTTP reference] describes them all. The handler
// shows keys, addresses and lines of code to every client, so restrict it with your own middleware.
//
// [HTTP reference]: https://github.com/godistlock/distlock/blob/main/internal/dashboard/README.md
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
		Live:     c.stopped,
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

// checkReady is the check of readyz.
func (c *Cluster) checkReady(ctx context.Context) error {
	if err := c.unready(); err != nil {
		return err
	}
	if c.draining.Load() { // locks still work, but a load balancer should send no more requests
		return ErrLeaving
	}
	if err := c.roleStable(ctx); err != nil {
		return err
	}
	c.node.Startup.Pass()
	return nil
}

const (
	// startupWait is how long startupz waits before it fails. A probe comes at most once a second, so
	// an early failure would delay each step of an update. A kubelet waits for a second by default.
	startupWait = 900 * time.Millisecond
	// startupRetry is the pause between its checks. Each may cost the leader a commit.
	startupRetry = 50 * time.Millisecond
)

// awaitStarted is the check of startupz.
func (c *Cluster) awaitStarted(ctx context.Context) error {
	for began := time.Now(); ; {
		err := c.checkStarted(ctx)
		if err == nil || c.draining.Load() || time.Since(began) >= startupWait {
			return err
		}
		select {
		case <-time.After(startupRetry):
		case <-c.leaving.Done():
			return err
		case <-ctx.Done():
			return err
		}
	}
}

// checkStarted returns nil if the application may serve now.
func (c *Cluster) checkStarted(ctx context.Context) error {
	switch {
	case c.stopped() != nil:
		return c.stopped()
	case c.isLeaving(), c.draining.Load():
		return ErrLeaving
	case c.node.Startup.HasPassed():
		return nil
	}
	unready := c.checkReady(ctx)
	if unready == nil {
		return nil
	}
	if err := c.node.Startup.Check(); err != nil {
		return fmt.Errorf("%w; %w", unready, err)
	}
	return nil
}

// Pauses between the questions of settleRole. They grow, because each question may cost the leader
// a commit.
const (
	minSettlePause = 100 * time.Millisecond
	maxSettlePause = 5 * time.Second
)

// settleRole runs the check of readyz until its first success, or until the process leaves. Only a
// process that has never passed the check is unready while a voter is missing. Without settleRole,
// that would include an old process that nobody has asked yet.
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
