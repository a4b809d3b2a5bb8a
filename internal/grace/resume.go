package grace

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
// learns of the other cluster from recovery.Prober.AskWhetherEnded, from gossip, or from a warning
// (see warn.go). If the other cluster is still in its grace period, that cluster yields.
func (gd *Guard) awaitOtherClusters(ctx context.Context, term *leader.Term) {
	held := gd.heardByMembers(ctx)
	if len(held) == 0 {
		return
	}
	defer term.BlockedReason.Store(nil)
	var repeats base.Repeats
	for ; len(held) > 0; held = gd.heardByMembers(ctx) {
		why := fmt.Sprintf("another cluster of this group is running, with the process %q, so the cluster in DataDir does not resume; "+
			"stop all processes of the other cluster, or stop these and start them with an empty DataDir to join it", Reply{Held: held}.last().From)
		term.BlockedReason.Store(&why)
		if repeats.Due(time.Now()) {
			gd.local.Logger.Warn(why)
		}
		// Ends with its timeouts.
		gd.local.Go(func() { gd.AskForOtherClusters(ctx, gd.local.ClusterID(), DialTimeout) })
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
func (gd *Guard) heardByMembers(ctx context.Context) []OtherLocks {
	if !gd.local.Config.Alone {
		// The other members listen for about as long; an error means that ctx has ended.
		_, _ = gd.Listen(ctx)
		for _, locks := range gd.askFounders(ctx, gd.founders(), reports{}).Held {
			gd.others.note(locks, time.Now()) // the member may not answer next time
		}
	}
	return gd.foreignLocks(ctx)
}
