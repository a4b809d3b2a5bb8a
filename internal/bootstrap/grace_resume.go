package bootstrap

import (
	"context"
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/raftfsm"
)

// awaitOtherClusters blocks while another cluster of the group may hold locks, or until ctx ends.
//
// While a durable cluster is down, processes without its directories may bootstrap another cluster.
// So after such an outage the leader creates no session before this function returns. The leader
// learns of the other cluster from Prober.AskWhetherEnded, from gossip, or from a warning
// (see grace_warn.go). If the other cluster is still in its grace period, that cluster yields.
func (gr *Grace) awaitOtherClusters(ctx context.Context, term *leader.Term) {
	held := gr.heardByMembers(ctx)
	if len(held) == 0 {
		return
	}
	defer term.BlockedReason.Store(nil)
	var repeats base.Repeats
	for ; len(held) > 0; held = gr.heardByMembers(ctx) {
		why := fmt.Sprintf("another cluster of this group is running, with the process %q, so the cluster in DataDir does not resume; "+
			"stop all processes of the other cluster, or stop these and start them with an empty DataDir to join it", GraceReply{Held: held}.last().From)
		term.BlockedReason.Store(&why)
		if repeats.Due(time.Now()) {
			gr.cfg.Logger.Warn(why)
		}
		// Ends with its timeouts.
		gr.host.Go(func() { gr.AskForOtherClusters(ctx, gr.self.ClusterID(), DialTimeout) })
		select {
		case <-time.After(graceTick):
		case <-ctx.Done():
			return
		}
	}
	// The other cluster may have begun after this term. An error means that the term has ended.
	_, _ = term.Propose(ctx, raftfsm.RaiseFences{Term: term.Number})
}

// heardByMembers returns the locks of other clusters that this process or another member has heard
// of. As in a grace period, each of them first listens for warnings.
func (gr *Grace) heardByMembers(ctx context.Context) []OtherLocks {
	if !gr.cfg.Alone {
		// The other members listen for about as long; an error means that ctx has ended.
		_, _ = gr.Listen(ctx)
		for _, locks := range gr.askFounders(ctx, gr.founders(), reports{}).Held {
			gr.others.note(locks, time.Now()) // the member may not answer next time
		}
	}
	return gr.foreignLocks(ctx)
}
