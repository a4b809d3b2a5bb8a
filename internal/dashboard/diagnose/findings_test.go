package diagnose

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/formation/advice"
)

const graceUntil = "New cluster: no locks are granted until 14:02:20, when any earlier ones have expired."

func TestFindings(t *testing.T) {
	now := time.Date(2026, 12, 17, 14, 2, 11, 0, time.UTC)
	ago := func(seconds time.Duration) time.Time { return now.Add(-seconds * time.Second) }
	two := advice.Missing{Name: "shop-2", Addr: "10.0.0.2:7950"}
	three := advice.Missing{Name: "shop-3", Addr: "10.0.0.3:7950", Since: ago(10), ReplacedAt: ago(-10)}
	outage := func(v *Facts, seconds time.Duration) {
		v.Proven = false
		v.Voters.Answering = 1
		v.Missing = []advice.Missing{two, three}
		v.LeaderLost, v.Stale, v.LocksEnd = ago(seconds), ago(seconds), ago(seconds-8)
		v.Advice = "start them"
	}
	waiting := func(v *Facts, gaveUp int, lastGrant time.Duration) {
		v.Waiting = []Key{{Key: "sku-42", Waiters: 37, GaveUp: gaveUp, Holders: []Holder{{Member: "shop-7", Since: ago(250), Where: "orders/sell.go:88"}}}}
		v.LastGrants = []time.Time{ago(lastGrant)}
	}
	expired := func(v *Facts, seconds time.Duration) {
		v.Expired = []Note{{At: ago(seconds), Text: "session of shop-3 expired; 4 locks released"}}
	}
	witness := func(v *Facts, left float64, err string) {
		v.Durable = false
		v.Witness = Witness{InUse: true, Timeout: 20, LastSuccess: ago(3), LeaseLeft: left, Error: err}
	}
	const (
		takeover  = "all ordinary locks are lost, and a new cluster takes over automatically."
		noWitness = "No locks can be granted, because the witness is failing."
		lacks     = " | Set Config.Witness in all processes."
		spread    = " | Spread the processes that can vote across more machines, and give processes on the same machine the same Zone. The leader will then rebalance the voters."
		together  = "warn Locks are granted, but most voters share a machine.\none-machine warn The voters a and b share a machine. If it fails, "
	)
	const (
		ok    = "ok Locks are granted."
		but   = "warn Locks are granted, but "
		none  = "bad No locks can be granted.\nno-majority bad No locks can be granted. Missing voters: "
		alone = "bad No locks can be granted.\n" +
			"no-majority bad shop-1 cannot reach any other process. Check their dashboards first. No locks can be granted. " +
			"Missing voters: shop-2 (10.0.0.2:7950) since 14:01:41, shop-3 (10.0.0.3:7950) since 14:02:01. Locks held by shop-1 expired by 14:01:49, unless they are detached."
		drops        = " Reform drops all locks, except some detached ones."
		risk         = " If they still run this service, a lock can have two holders after Reform." + drops
		unknown      = " shop-1 doesn't know which locks are held."
		noSpareVoter = but + "one more voter failure would lose quorum.\none-left warn 2 of 3 voters are responding. If one more fails, no locks can be granted. | "
		gone         = " | They may only be disconnected from shop-1, so check their dashboards first." + risk
		nextStep     = " | Start them."
		split        = "bad Locks are granted, but the cluster could split.\n"
		list         = " | On all processes, make Peers or Discover list every process that can vote, or set NoVote on the unlisted ones."
		fragile      = but + "the cluster cannot tolerate a failure.\nvoters warn The cluster has "
	)
	for name, c := range map[string]struct {
		change func(*Facts)
		want   string
	}{
		"healthy":     {func(*Facts) {}, ok},
		"stopped":     {func(v *Facts) { v.Stopped = true }, "bad shop-1 has left the cluster. Ask another process."},
		"an election": {func(v *Facts) { outage(v, 1) }, "warn No leader is responding right now."},
		"stopped by a failure": {func(v *Facts) { v.Stopped, v.Failure = true, "the disk hangs" },
			"bad shop-1 has stopped: the disk hangs. Ask another process."},
		"no majority": {func(v *Facts) { outage(v, 2) },
			none + "shop-2 (10.0.0.2:7950) since 14:02:09, shop-3 (10.0.0.3:7950) since 14:02:01. Locks held by shop-1 expire by 14:02:17, unless they are detached." + nextStep},
		"gone": {func(v *Facts) { outage(v, 30); v.Missing[0].Dead = true },
			none + "shop-2 (10.0.0.2:7950) since 14:01:41, shop-3 (10.0.0.3:7950) since 14:02:01. Locks held by shop-1 expired by 14:01:49, unless they are detached." + nextStep +
				"\ngone bad The missing processes may still be running. Reform would treat shop-3 as stopped." + gone},
		"an isolated voter": {func(v *Facts) { outage(v, 30); v.Isolated = true },
			alone + nextStep + "\ngone bad The missing processes may still be running. Reform would treat shop-2, shop-3 as stopped." + gone},
		"an isolated client": {func(v *Facts) { outage(v, 30); v.Isolated, v.Voters.Answering = true, 0 },
			alone + nextStep + " shop-1 cannot reach any voter, so its dashboard does not offer Reform: use a surviving voter's dashboard. " +
				"If there is none, " +
				"list every missing process in a file named reform in the DataDir of shop-1, one name or address per line, or pass them to Cluster.Reform." + risk},
		"a voter has restarted": {func(v *Facts) { outage(v, 29); v.Missing[0].Restarted = true },
			none + "shop-3 (10.0.0.3:7950) since 14:02:01. shop-2 is running again, but without the old data. Locks held by shop-1 expired by 14:01:50, unless they are detached." + nextStep},
		"one voter has restarted, and one is unreachable": {func(v *Facts) { outage(v, 30); v.Missing[0].Restarted = true },
			none + "shop-3 (10.0.0.3:7950) since 14:02:01. shop-2 is running again, but without the old data. " +
				"Locks held by shop-1 expired by 14:01:49, unless they are detached." + nextStep +
				"\ngone bad shop-2 restarted, but the old voter of that name may still exist. Reform would treat shop-2, shop-3 as stopped. | " +
				"shop-3 may only be disconnected from shop-1, so check there first. Make sure that the old voters are gone for good." + risk},
		"no cluster yet": {func(v *Facts) {
			v.Proven = false
			v.LeaderLost = ago(30)
			v.Advice = "start them"
			v.Unaccounted = []string{"b:1", "a:1"}
		},
			"bad No locks can be granted.\nno-majority bad No locks can be granted." + nextStep +
				"\ngone bad The missing processes may still be running. Reform would treat a:1, b:1 as stopped." + gone + unknown},
		"the last voter to stop has not restarted": {func(v *Facts) {
			outage(v, 30)
			v.Stale, v.LocksEnd = time.Time{}, time.Time{}
			v.Voters, v.WantedVoters = Voters{All: 1, Needed: 1}, 0
			v.Missing = []advice.Missing{three}
		},
			none + "shop-3 (10.0.0.3:7950) since 14:02:01. The cluster last had only 1 voter. " +
				"This is normal if its processes were stopped one at a time: each gives up its vote, so the last to stop has the latest locks." +
				nextStep + "\ngone bad The missing processes may still be running. Reform would treat shop-3 as stopped." + gone + unknown},
		"the worst finding is the headline": {func(v *Facts) { v.Conflicts, v.Rejected, v.RejectedAt = []string{"shop-8", "shop-9"}, "Fix it.", v.At },
			"bad Two clusters may grant the same locks.\n" +
				"two-clusters bad shop-8 and shop-9 form another cluster of the same group. | " +
				"One cluster dissolves automatically once both have a leader and can reach each other. " +
				"If that does not happen, stop one.\n" +
				"rejected-peers warn Fix it. | " + rejectedHelp + " Last seen at 14:02:11. This finding clears five minutes later."},
		"grace period": {func(v *Facts) { v.Grace, v.GraceEnd = true, ago(-9) }, "warn " + graceUntil + "\ngrace-period warn " + graceUntil},
		"a blocked grace period": {func(v *Facts) {
			v.Grace = true
			v.RollCallBlocker = "start them"
			v.Unaccounted = []string{"a:1"}
			v.Leader.Since = ago(30)
		},
			"bad New cluster: no locks are granted yet.\ngrace-period bad New cluster: no locks are granted yet." + nextStep +
				"\ngone bad The missing processes may still be running. Reform would treat a:1 as stopped." + gone},
		"a cluster resumes": {func(v *Facts) { v.Grace, v.Resumes = true, true }, "warn The cluster is resuming: no locks are granted yet.\n" +
			"grace-period warn The cluster is resuming: no locks are granted yet. " +
			"The leader is checking the listed addresses for another cluster."},
		"no session yet": {func(v *Facts) { v.NoSession = true }, "warn shop-1 cannot acquire locks yet.\n" +
			"no-session warn shop-1 has no session yet. | " +
			"After a crash or reboot, wait one SessionTTL for the previous session with this name to expire. " +
			"If it takes longer, readyz gives the reason."},
		"a sound setup": {func(v *Facts) { v.Setup = &Setup{Voters: 5, Together: []string{"a", "b"}} }, ok},
		"two of five voters are unlisted": {func(v *Facts) { v.Setup = &Setup{Voters: 5, Unlisted: []string{"a", "b"}} },
			split + "unlisted bad Voters are not listed: a and b. The cluster could split in a partition." + list},
		"most voters are unlisted": {func(v *Facts) { v.Setup = &Setup{Voters: 3, Unlisted: []string{"a", "b"}} },
			split + "unlisted bad Most voters are not listed: a and b. The cluster could split as soon as new processes fail to find it." + list},
		"two voters": {func(v *Facts) {
			v.Voters = Voters{All: 2, Answering: 2, Needed: 2}
			v.VotersSince = now
			v.Setup = &Setup{Voters: 2, Together: []string{"a", "b"}}
		},
			fragile + "2 of 3 voters. If one fails, no locks can be granted. | Start another process that can vote."},
		"a dropped voter comes before the locks that it has lost": {func(v *Facts) {
			expired(v, 60)
			v.Voters = Voters{All: 2, Answering: 2, Needed: 2}
			v.FormerVoters = []string{"shop-3"}
			v.Setup = &Setup{}
		},
			fragile + "2 of 3 voters. shop-3 is missing. If one fails, no locks can be granted. | " +
				"Start shop-3 again, or another process that can vote.\n" +
				"lost warn Session of shop-3 expired; 4 locks released. | " +
				"The process was killed, disconnected, or paused for longer than SessionTTL. " +
				"Restart it if it is down; otherwise look for overload or a partition."},
		"each failed voter is named, even if one has been replaced": {func(v *Facts) {
			v.Voters, v.FormerVoters = Voters{All: 2, Answering: 2, Needed: 2}, []string{"shop-3", "shop-2"}
		},
			fragile + "2 of 3 voters. shop-2 and shop-3 are missing. If one fails, no locks can be granted. | " +
				"Start shop-2 and shop-3 again, or another process that can vote."},
		"old directories must not return after a reform": {func(v *Facts) {
			v.Voters, v.FormerVoters, v.FormerOutdated = Voters{All: 1, Answering: 1, Needed: 1}, []string{"a", "b"}, true
		},
			fragile + "1 of 3 voters. a and b are missing. If one fails, no locks can be granted. | Keep a and b stopped until locks are granted. " +
				"Then start them with an empty DataDir, because an old one can bring the old cluster back. Or start another process that can vote."},
		"a voter runs behind a broken link": {func(v *Facts) {
			v.Voters.Answering, v.Missing, v.Leader.Name = 2, []advice.Missing{three}, "shop-2"
			v.Missing[0].MayRun = true
		},
			noSpareVoter + "shop-3 (10.0.0.3:7950) stopped answering the leader shop-2 at 14:02:01. If it is running, check the network between them."},
		"a red finding in the grace period": {func(v *Facts) {
			v.Grace, v.GraceEnd, v.Setup = true, ago(-9), &Setup{Voters: 3, Unlisted: []string{"a"}}
		},
			"bad " + graceUntil + "\ngrace-period warn " + graceUntil +
				"\nunlisted bad A voter is not listed: a. The cluster could split in a partition." + list},
		"a dropped voter on loopback": {func(v *Facts) {
			v.Voters, v.VotersSince = Voters{All: 2, Answering: 2, Needed: 2}, now
			v.FormerVoters = []string{"shop-3"}
		},
			fragile + "2 of 3 voters. shop-3 is missing. If one fails, no locks can be granted. | " +
				"Start shop-3 again, or another process that can vote."},
		"Voters is 1": {func(v *Facts) {
			v.Voters = Voters{All: 1, Answering: 1, Needed: 1}
			v.WantedVoters = 1
			v.VotersSince = now
			v.Candidate = "b"
			v.Setup = &Setup{}
		},
			fragile + "1 of 1 voters. If one fails, no locks can be granted. | " +
				`Run at least three processes with Voters 3: see "Changing the number of voters" in docs/upgrading.md.`},
		"the third voter is on its way": {func(v *Facts) {
			v.Voters = Voters{All: 2, Answering: 2, Needed: 2}
			v.VotersSince = now
			v.Candidate = "c"
			v.Setup = &Setup{}
		}, ok},
		"one left": {func(v *Facts) { v.Voters.Answering, v.Missing = 2, []advice.Missing{three} },
			noSpareVoter + "shop-3 (10.0.0.3:7950) failed at 14:02:01. Start shop-3 again, or another process that can vote. Or check its network."},
		"a voter has left": {func(v *Facts) { v.Voters.Answering, v.Missing = 2, []advice.Missing{three}; v.Missing[0].Left = true },
			noSpareVoter + "shop-3 (10.0.0.3:7950) left at 14:02:01. Start shop-3 again, or another process that can vote."},
		"one left and a standby": {func(v *Facts) {
			v.Voters.Answering = 2
			v.Missing = []advice.Missing{three}
			v.Standbys = []string{"shop-4"}
		},
			noSpareVoter + "shop-3 (10.0.0.3:7950) failed at 14:02:01. shop-4 replaces it in 10 s."},
		"a witness works": {func(v *Facts) { witness(v, 15, "") }, ok},
		"the witness is failing": {func(v *Facts) { witness(v, 12.5, "it is %s down"); v.WitnessDown = []string{"shop-2"} },
			but + "the witness is failing.\n" +
				"witness warn The witness is failing. Unless a voter reaches it, the cluster pauses in 13 s, at 14:02:24. | " +
				"It is %s down. Fix the witness. Do not restore its record, because that risks split brain."},
		"the witness is failing before it is in use": {func(v *Facts) { witness(v, 0, "down"); v.Witness.InUse = false },
			but + "the witness is failing.\nwitness warn The witness is failing, so the cluster is not using it yet. | Down."},
		"the witness is failing on a follower": {func(v *Facts) { witness(v, 15, ""); v.WitnessDown = []string{"shop-2"} },
			but + "a voter cannot reach the witness.\n" +
				"witness warn The witness is failing on shop-2. | An affected voter can lead only until the lease expires. " +
				"See its log for the error."},
		"the lease has ended": {func(v *Facts) {
			witness(v, 0, "down")
			v.Proven = false
			v.LeaderLost = ago(40)
			v.Advice = "start them"
		},
			"bad No locks can be granted.\nno-majority bad No locks can be granted." + nextStep + "\nwitness bad The witness is failing on shop-1. A leader needs it. | Down."},
		"the error appears once": {func(v *Facts) {
			witness(v, 0, "down")
			v.Proven = false
			v.LeaderLost = ago(40)
			v.Advice = "down"
		},
			"bad " + noWitness + "\nno-majority bad " + noWitness + " | Down.\nwitness bad The witness is failing on shop-1. A leader needs it."},
		"a takeover is overdue": {func(v *Facts) {
			witness(v, 0, "")
			v.Proven = false
			v.LeaderLost = ago(40)
			v.Advice = "start them"
			v.Witness.TakeoverAt = ago(5)
		},
			"bad No locks can be granted.\nno-majority bad No locks can be granted." + nextStep + "\ntakeover info A takeover has been due since 14:02:06. | " +
				"It needs a process that can vote and write to the witness, and is postponed as long as a cluster in this group responds."},
		"an outage of the witness long ago": {func(v *Facts) { witness(v, 15, ""); v.WitnessOutage = &WitnessOutage{ago(700), ago(600)} }, ok},
		"a new process sees a cluster beat": {func(v *Facts) {
			v.Proven = false
			v.LeaderLost = ago(1)
			v.Witness.OtherCluster = []string{"a"}
		},
			"warn No leader is responding right now."},
		"a witness is being added": {func(v *Facts) { v.NoWitness = []string{"a", "b"} }, but + "the witness is not in use yet.\n" +
			"no-witness warn a and b have no Witness. The cluster will use the witness once every process that can vote has it." + lacks},
		"a process lacks the witness": {func(v *Facts) { witness(v, 15, ""); v.NoWitness = []string{"a"} },
			ok + "\nno-witness info a has no Witness, and so cannot vote." + lacks},
		"a takeover needs no Reform": {func(v *Facts) { outage(v, 30); witness(v, 0, ""); v.Isolated = true }, alone + nextStep},
		"a durable cluster with a witness needs Reform": {func(v *Facts) { outage(v, 30); witness(v, 0, ""); v.Isolated, v.Durable = true, true },
			alone + nextStep + "\ngone bad The missing processes may still be running. Reform would treat shop-2, shop-3 as stopped." + strings.TrimSuffix(gone, risk) +
				" The witness allows Reform only if the missing processes have no leader." + drops},
		"a witness prevents a split": {func(v *Facts) {
			v.Setup = &Setup{Witness: true, Voters: 3, Unlisted: []string{"a"}, NoPeers: true}
		}, ok},
		"one voter and a witness": {func(v *Facts) {
			witness(v, 15, "")
			v.Voters, v.Setup = Voters{All: 1, Answering: 1, Needed: 1}, &Setup{Witness: true}
		},
			but + "a single failure would lose them all.\nvoters warn The cluster has 1 of 3 voters. If one fails, " + takeover + " | Start another process that can vote. " +
				"If the service has only one or two replicas on purpose, set Expect to 1 in the code that sets Witness."},
		"two replicas on purpose, after a rollout": {func(v *Facts) {
			witness(v, 15, "")
			v.Voters, v.Setup, v.MeantFew = Voters{All: 2, Answering: 2, Needed: 2}, &Setup{Witness: true}, true
			v.FormerVoters = []string{"shop-0"}
		}, ok},
		"one left and a witness": {func(v *Facts) { witness(v, 15, ""); v.Voters.Answering = 2 },
			strings.Replace(noSpareVoter, "no locks can be granted.", takeover, 1) + "The leader is new and has not heard from all voters yet."},
		"one machine and a witness": {func(v *Facts) { v.Setup = &Setup{Witness: true, Voters: 3, Together: []string{"a", "b"}} }, together + takeover + spread},
		"one machine and disks": {func(v *Facts) {
			v.Setup = &Setup{Witness: true, Durable: true, Voters: 3, Together: []string{"a", "b"}}
		},
			together + "no locks can be granted." + spread},
		"four of five": {func(v *Facts) { v.Voters = Voters{All: 5, Answering: 4, Needed: 3} }, ok},
		"stuck": {func(v *Facts) { waiting(v, 3, 11) }, but + "one key is stuck.\n" +
			"stuck warn sku-42: held by shop-7 for 4 min 10 s. 3 requests gave up, 37 are waiting. | " +
			"Check orders/sell.go:88 on shop-7, or force-unlock the key."},
		"a long wait":    {func(v *Facts) { waiting(v, 2, 250) }, ok},
		"a recent grant": {func(v *Facts) { waiting(v, 12, 10) }, ok},
		"lost": {func(v *Facts) { expired(v, 599) }, but + "a process has lost its locks.\n" +
			"lost warn Session of shop-3 expired; 4 locks released. | " +
			"The process was killed, disconnected, or paused for longer than SessionTTL. " +
			"Restart it if it is down; otherwise look for overload or a partition."},
		"a takeover long ago": {func(v *Facts) { v.Replaced = ago(600) }, ok},
		"lost long ago":       {func(v *Facts) { expired(v, 600) }, ok},
		"disks": {func(v *Facts) {
			v.Disks = []Disk{{"shop-1", slowWrite, false}, {"shop-2", 340 * time.Millisecond, false}, {"shop-3", 0, true}}
		},
			but + "a disk is unresponsive.\n" +
				"disk warn The disk on shop-3 is unresponsive. | Check its DataDir disk. " +
				"The process will stop unless the disk responds soon.\n" +
				"disk info The disk on shop-2 is slow: a log write took 340 ms. | " +
				"If lock calls are slow, move its DataDir to a faster or less busy disk."},
		"no disks": {func(v *Facts) { v.Durable, v.Disks = false, []Disk{{"shop-2", time.Second, false}} }, ok},
		"full": {func(v *Facts) {
			v.Usage = []Usage{{80_000, 100_000, "sessions", "MaxSessions"}, {79, 100, "watches", "other"}}
		},
			but + "the cluster is near a limit.\n" +
				"full warn 80,000 of 100,000 sessions are in use (MaxSessions). | At the limit, new ones are refused. " +
				"Find out what is piling up, such as calls without a deadline, or locks that are never released."},
		"few voters": {func(v *Facts) { v.Voters, v.VotersSince = Voters{All: 2, Answering: 2, Needed: 2}, ago(60) },
			ok + "\nvoters info The cluster has 2 of 3 voters. | Start another process that can vote."},
		"few voters and a candidate": {func(v *Facts) { v.Voters, v.Candidate = Voters{All: 2, Answering: 2, Needed: 2}, "shop-5" },
			ok + "\nvoters info The cluster has 2 of 3 voters. | shop-5 can become a voter."},
		"few voters for a moment": {func(v *Facts) { v.Voters, v.VotersSince = Voters{All: 2, Answering: 2, Needed: 2}, ago(59) }, ok},
		"old":                     {func(v *Facts) { v.Old = []string{"shop-5"} }, ok + "\nold info shop-5 is running an older version. | Update it."},
	} {
		v := Facts{Overview: Overview{At: now, From: "shop-1", Proven: true, Voters: Voters{All: 3, Answering: 3, Needed: 2}}, WantedVoters: 3, Durable: true}
		v.SessionTTL, v.Leader.Since = 10, now
		c.change(&v)
		o := Diagnose(v)
		got := string(o.Verdict.Level) + " " + o.Verdict.Text
		for _, f := range o.Findings {
			got += strings.TrimSuffix(fmt.Sprintf("\n%s %s %s | %s", f.ID, f.Level, f.Text, f.Help), " | ")
		}
		if got != c.want {
			t.Errorf("%s: got\n%s\nwant\n%s", name, got, c.want)
		}
	}
}

// Teams page on red only, so it must cover every lasting outage and every risk of two holders.
func TestRedMeansUnavailableOrUnsafe(t *testing.T) {
	now := time.Date(2026, 12, 17, 14, 2, 11, 0, time.UTC)
	normalStart, slowStart := now.Add(-12*time.Second), now.Add(-21*time.Second)
	for name, c := range map[string]struct {
		change func(*Facts)
		want   Level
	}{
		"a normal grace period":         {func(v *Facts) { v.Grace, v.Leader.Since = true, normalStart }, Warn},
		"a long grace period":           {func(v *Facts) { v.Grace, v.Leader.Since = true, slowStart }, Bad},
		"a new process has no session":  {func(v *Facts) { v.NoSession, v.Started = true, normalStart }, Warn},
		"no session under a new leader": {func(v *Facts) { v.NoSession, v.Leader.Since = true, normalStart }, Warn},
		"no session for long":           {func(v *Facts) { v.NoSession, v.Started = true, slowStart }, Bad},
		"a lost witness write":          {func(v *Facts) { v.SawLostWrite = []string{"a"} }, Bad},
		"a failover can lose writes":    {func(v *Facts) { v.Witness.Risk = "raise the timeout" }, Bad},
		"another cluster's record":      {func(v *Facts) { v.Witness.OtherCluster = []string{"a"} }, Bad},
		"an unlisted voter":             {func(v *Facts) { v.Setup = &Setup{Voters: 3, Unlisted: []string{"a"}} }, Bad},
		"Expect is too low":             {func(v *Facts) { v.Setup = &Setup{Voters: 3, FoundsAlone: true} }, Bad},
		"alone by mistake":              {func(v *Facts) { v.Setup = &Setup{NoPeers: true, Loopback: true, Witness: true} }, Bad},
	} {
		v := Facts{Overview: Overview{At: now, Proven: true, SessionTTL: 10, Voters: Voters{All: 3, Answering: 3, Needed: 2}}, WantedVoters: 3}
		c.change(&v)
		if got := Diagnose(v).Verdict; got.Level != c.want {
			t.Errorf("%s: got the verdict %+v, want the level %s", name, got, c.want)
		}
	}
}

func TestANearLimitKeepsTheHeadlineFromPastHarm(t *testing.T) {
	now := time.Date(2026, 12, 17, 14, 2, 11, 0, time.UTC)
	o := Diagnose(Facts{Overview: Overview{At: now, Proven: true}, Memory: Memory{Used: 93, Limit: 100}, Expired: []Note{{At: now, Text: "expired"}}})
	if !strings.Contains(o.Verdict.Text, "memory") || len(o.Findings) != 2 {
		t.Errorf("got verdict %+v and findings %+v, want a verdict about memory and 2 findings", o.Verdict, o.Findings)
	}
}

func TestSentencesStayShortAndPrintable(t *testing.T) {
	for got, want := range map[string]string{
		KeyText("größe"):                              "größe",
		KeyText("a\n\x1b\xff"):                        `"a\n\x1b\xff"`,
		KeyText(strings.Repeat("ä", 512)):             strings.Repeat("ä", maxKeyRunes) + "…",
		advice.Names(strings.Split("abcdefghij", "")): "a, b, c, d, e, f, g, h and 2 more",
	} {
		if got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
