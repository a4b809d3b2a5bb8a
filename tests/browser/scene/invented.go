package main

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/godistlock/distlock/internal/dashboard"
	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/formation/advice"
)

// mountInvented serves the scenes that no cluster can reach within a minute: 3,000 processes, or 15
// minutes of history. Their views are invented. The findings and the handler are the real ones.
func mountInvented(mux *http.ServeMux) {
	for path, v := range map[string]diagnose.Facts{
		"/invented/": stuckView(), "/large/": largeView(), "/witness/": witnessView(),
		"/after-outage/": afterOutageView(), "/takeover/": takeoverView(), "/survivor/": survivorView(),
	} {
		mux.Handle(path, &dashboard.Handler{
			Open:     true,
			Overview: func(context.Context) diagnose.Overview { return diagnose.Diagnose(v) },
			Keys: func(_ context.Context, q diagnose.KeyQuery) (diagnose.KeyPage, error) {
				other := func(k diagnose.Key) bool { return !strings.HasPrefix(k.Key, q.Prefix) }
				return diagnose.KeyPage{At: now, Keys: slices.DeleteFunc(slices.Clone(v.Waiting), other)}, nil
			},
		})
	}
}

var now = time.Date(2026, 12, 17, 14, 2, 11, 0, time.FixedZone("CET", 3600))

func ago(seconds int) time.Time { return now.Add(-time.Duration(seconds) * time.Second).UTC() }

func key(text string, holder, seconds, waiters int, where string) diagnose.Key {
	return diagnose.Key{
		Key: text, Mode: "exclusive", Waiters: waiters, Next: []string{name(holder%5 + 1)},
		Holders: []diagnose.Holder{{Member: name(holder), Since: ago(seconds), Fence: 1795400835143296, Where: where}},
	}
}

func member(number int, role string) diagnose.Member {
	return diagnose.Member{Name: name(number), Addr: fmt.Sprintf("10.0.0.%d:7950", number), Role: role, State: diagnose.Alive, Behind: new(uint64)}
}

func healthyView() diagnose.Facts {
	o := diagnose.Overview{
		At: now, From: "shop-2", Group: "shop", Proven: true, SessionTTL: 10,
		Leader:  diagnose.Leader{Name: "shop-1", Since: ago(1320), Term: 12},
		Voters:  diagnose.Voters{All: 3, Answering: 3, Needed: 2},
		Now:     diagnose.Totals{Keys: 1204, Holders: 1204, Waiters: 9, Sessions: 5},
		History: diagnose.History{Step: 5, GaveUp: make([]uint32, 180)},
		Waiting: []diagnose.Key{
			key("leader/cron", 5, 280_000, 4, "cron/main.go:12"),
			key("sku-42", 4, 0, 3, "orders/sell.go:88"),
			key("invoices/2026-12", 2, 7, 2, "billing/close.go:41"),
		},
		Events: []diagnose.Note{
			{At: ago(1250), Level: diagnose.Info, Text: "shop-4 became standby"},
			{At: ago(1252), Level: diagnose.Info, Text: "shop-4 joined"},
			{At: ago(1300), Level: diagnose.Info, Text: "shop-3 became voter"},
			{At: ago(1310), Level: diagnose.Warn, Text: "session of shop-4 expired; 4 locks released"},
			{At: ago(1320), Level: diagnose.Info, Text: "shop-1 became leader (0.1 s without a leader)"},
			{At: ago(1321), Level: diagnose.Warn, Text: "leader shop-4 failed"},
			{At: ago(3000), Level: diagnose.Warn, Text: "lock invoices/2026-11 force-unlocked; holder was shop-2"},
			{At: ago(9100), Level: diagnose.Info, Text: "shop-3 became standby"},
			{At: ago(9102), Level: diagnose.Info, Text: "shop-3 joined"},
			{At: ago(9180), Level: diagnose.Info, Text: "shop-3 left"},
		},
	}
	for i, role := range []string{diagnose.Voter, diagnose.Voter, diagnose.Voter, diagnose.Standby, diagnose.Standby} {
		o.Members = append(o.Members, member(i+1, role))
	}
	random := rand.New(rand.NewPCG(1, 2))
	for i := range 180 {
		load := math.Sin(float64(i)/21) + math.Sin(float64(i)/6)/3 + random.Float64()/3
		o.History.Grants = append(o.History.Grants, uint32(360+80*load))
		o.History.Waiters = append(o.History.Waiters, uint32(8+2*load))
	}
	return diagnose.Facts{Overview: o}
}

func stuckView() diagnose.Facts {
	v := healthyView()
	v.Waiting[0], v.Waiting[1] = key("sku-42", 4, 250, 37, "orders/sell.go:88"), v.Waiting[0]
	v.Waiting[0].GaveUp, v.Now.Waiters, v.LastGrants = 12, 43, []time.Time{ago(250)}
	for i := range uint32(50) {
		v.History.Grants[130+i] -= min(i*40, 190)
		v.History.Waiters[130+i] += i * 34 / 49
	}
	for _, i := range []int{140, 148, 154, 159, 163, 166, 169, 171, 173, 175, 177, 178} {
		v.History.GaveUp[i] = 1
	}
	return v
}

func witnessView() diagnose.Facts {
	v := healthyView()
	v.Witness = diagnose.Witness{
		InUse: true, Timeout: 20, LastSuccess: ago(4), LeaseLeft: 11.9, Lease: 16, Takeovers: 1,
		Error: "cannot use the witness: Swap failed: <img src=x onerror=alert(1)>\n\t\u202e" + strings.Repeat("W", 200),
	}
	return v
}

// afterOutageView has all findings about the witness that a cluster with a leader can have at once.
func afterOutageView() diagnose.Facts {
	v := healthyView()
	v.Witness = diagnose.Witness{InUse: true, Timeout: 180, LastSuccess: ago(2), LeaseLeft: 141.5, Lease: 144}
	v.WitnessOutage, v.Unverified = &diagnose.WitnessOutage{From: ago(200), To: ago(60)}, []string{"shop-6"}
	v.Expired = []diagnose.Note{{At: ago(59), Text: "session of shop-3 expired; 4 locks released", Member: "shop-3"}}
	return v
}

// survivorView is the page of the only process that has outlived a takeover.
func survivorView() diagnose.Facts {
	v := healthyView()
	v.Leader.Name, v.Members, v.Waiting = name(2), []diagnose.Member{member(2, diagnose.Voter)}, []diagnose.Key{}
	v.Voters, v.WantedVoters = diagnose.Voters{All: 1, Answering: 1, Needed: 1}, 3
	v.FormerVoters = []string{name(1), name(3)}
	return v
}

func takeoverView() diagnose.Facts {
	v := healthyView()
	v.Proven, v.Durable, v.Leader, v.Voters.Answering = false, false, diagnose.Leader{}, 1
	v.LeaderLost, v.Stale, v.LocksEnd = ago(30), ago(30), ago(22)
	v.Witness = diagnose.Witness{InUse: true, Timeout: 180, LastSuccess: ago(1), LeaseLeft: 112, Lease: 144, TakeoverAt: ago(-150)}
	return v
}

func largeView() diagnose.Facts {
	v := stuckView()
	v.Now = diagnose.Totals{Keys: 100_000, Holders: 100_000, Waiters: 3083, Sessions: 2999}
	v.Waiting[1].Waiters, v.Clients = 2997, diagnose.Clients{All: 2995, Alive: 2994}
	for i := range 180 {
		v.History.Grants[i] *= 311
		v.History.Waiters[i] += 3040
	}
	for i := range 47 {
		v.Waiting = append(v.Waiting, key(fmt.Sprint("tenants/eu-west/carts/", 73100+i), 2900+i, i, 1, "checkout/reservation.go:214"))
	}
	for i := range 100 {
		v.Members = append(v.Members, member(i+6, diagnose.Client))
	}
	for i := range 50 {
		v.Jobs = append(v.Jobs, diagnose.Job{
			Key: fmt.Sprint("tenants/eu-west/", 73100+i), Kind: "shards", Shards: 1024, Runs: 1024, Since: ago(4000), Running: []string{name(i)}, MoreRunning: 1023,
		})
	}
	v.MoreJobs = 950
	v.Jobs[0] = diagnose.Job{Key: "export", Kind: "cron", Running: []string{}, Unattended: true, Next: ago(200_000), Missed: ago(200_000), Problem: diagnose.JobMissed}
	ended := diagnose.JobRun{Process: name(3), Started: ago(4000), Ended: ago(20), Error: "the process died or lost its session during the run"}
	v.Jobs[1] = diagnose.Job{Key: "mailer", Kind: "singleton", Running: []string{name(4)}, Runs: 1, Since: ago(19), Last: ended, Failures: 1, FailedOver: true}
	ended.Error = "cancelled: distlock: leaving"
	v.Jobs[2] = diagnose.Job{Key: "reindex", Kind: "cron", Running: []string{name(5)}, Runs: 1, Since: ago(20), Last: ended, LastOK: ago(80_000), Next: ago(-80_000)}
	v.Members[5].Name, v.Members[5].State = "shop-7d9f8b6c54-x2k4q", "suspect"
	failed := &v.Members[2]
	failed.State, failed.Since, *failed.Behind = diagnose.Failed, ago(10), 120
	v.Voters.Answering, v.Standbys = 2, []string{"shop-4"}
	v.Missing = []advice.Missing{{Name: failed.Name, Addr: failed.Addr, Since: ago(10), ReplacedAt: ago(-10)}}
	v.Expired = []diagnose.Note{{At: ago(0), Level: diagnose.Warn, Text: "session of shop-3 expired; 4 locks released"}}
	v.Events = slices.Concat(v.Expired, []diagnose.Note{{At: ago(10), Level: diagnose.Warn, Text: "voter shop-3 failed"}}, v.Events)
	return v
}
