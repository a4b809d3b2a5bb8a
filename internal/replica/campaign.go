package replica

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/hashicorp/raft"
)

// A follower suspects its leader when heartbeats time out, or immediately if the leader's process
// is reported gone. It then requests pre-votes from the voters (Ongaro's thesis, 9.6). A voter
// grants one only if it also suspects the leader or knows of none, so a single process with a bad
// connection or a false report can't depose the leader.
//
// An overloaded follower waits longer for the leader, because it may have missed heartbeats itself.
// It drops that extension once it is running normally and another voter has lost contact too, which
// it learns from that voter's pre-vote request.
//
// The pre-vote's round-trip time shows how slow the network and the other voters are. The winner
// waits twice that long, and campaigns only if it still hasn't heard from the leader. This avoids
// an election when everything is slow, but still replaces a leader that is the only slow server.
// The winner's own scheduling lag is subtracted from the round trip, because it has already delayed
// the suspicion. If the leader's process is gone, no late heartbeat can arrive, so the winner skips
// the wait.

const (
	// firstPreVoteBackoff is the delay before the first pre-vote is retried. It is short, because
	// another voter may notice the leader's death only a moment later. The backoff doubles up to
	// HeartbeatInterval.
	firstPreVoteBackoff = HeartbeatInterval / 16
	// electionStagger is the minimum delay between one follower's turn to campaign and the next
	// follower's, which avoids split votes. See rank.go for the order in which they campaign.
	electionStagger = HeartbeatInterval / 2
	// voteWrites is the number of disk writes Raft needs to record a vote, plus one as a margin. An
	// election waits for these writes twice: first on the candidate, and then on the voters.
	voteWrites = 4
	// campaignHops bounds how many times goroutines wait for a CPU before a follower campaigns. That
	// takes three round trips (one for the pre-vote and two for the delay after it), with two waits in
	// each.
	campaignHops = 3 * 2
)

// suspicion tracks this server's evidence that its leader has failed.
type suspicion struct {
	mu sync.Mutex // guards the fields below
	// The next three fields record signs that the leader has failed. Each stores the value that
	// lastContact returned when the sign was seen, and counts only while that value is still current.
	// A new heartbeat therefore invalidates all three.
	timedOut  contactID // the leader's heartbeats timed out, possibly early (deniedvote.go)
	gone      contactID // the leader's process is gone
	confirmed contactID // another voter also suspects the leader: it requested a pre-vote

	campaignDeadline time.Time // when this server's latest campaign times out
}

// contactID identifies one occasion on which this server heard from a leader, or from a candidate
// that it voted for.
type contactID struct {
	term uint64
	at   time.Time
	from raft.ServerID // the sender, if the contact was a heartbeat
}

// lastContact identifies the last time that this server heard from a leader or voted for a
// candidate.
//
// Once a heartbeat has arrived in the current term, only heartbeats count as contact. They don't
// wait for either server's disk, and gaps between them reveal an overloaded leader.
//
// Before the first contact, the result holds the replica's start time. It is never the zero
// contactID, which the suspicion and followerState structs use to mean "no event".
func (r *Replica) lastContact() contactID {
	running := r.running.Load()
	term := running.CurrentTerm()
	if heartbeat := r.validator.lastHeartbeat.Load(); heartbeat != nil && heartbeat.term >= term {
		return *heartbeat
	}
	return contactID{term: term, at: cmp.Or(running.LastContact(), r.started)}
}

// LastFollowed returns the most recent leader that sent this server a heartbeat, or the zero UUID.
func (r *Replica) LastFollowed() (leader wire.UUID) {
	if heartbeat := r.validator.lastHeartbeat.Load(); heartbeat != nil {
		leader, _ = wire.ParseUUID(string(heartbeat.from)) // zero on a parse error
	}
	return leader
}

// SuspectGone tells the replica that the given leader's process is no longer at its address. If
// this server is following that leader, it treats the leader as failed until the leader is heard
// from again.
func (r *Replica) SuspectGone(leader wire.UUID) {
	if r.Leader() != leader {
		return
	}
	r.suspicion.mu.Lock()
	defer r.suspicion.mu.Unlock()
	r.suspicion.gone = r.lastContact()
	base.Wake(r.wake)
}

// confirmSuspicion records that another voter suspects the leader.
func (r *Replica) confirmSuspicion() {
	last := r.lastContact()
	r.suspicion.mu.Lock()
	r.suspicion.confirmed = last
	r.suspicion.mu.Unlock()
	base.Wake(r.wake)
}

// extension returns how much to extend a timeout to allow for scheduling lag. The arguments are the
// most recent contact with the leader, and the number of times that the operation waits for a CPU.
//
// The extension is 0 if, since that contact, another voter has suspected the leader and this
// process has had no significant scheduling delay. In that case, local lag can't explain the
// missing heartbeats.
func (r *Replica) extension(last contactID, hops int) time.Duration {
	r.suspicion.mu.Lock()
	defer r.suspicion.mu.Unlock()
	if r.suspicion.confirmed == last && !r.cfg.Lag.LateSince(last.at) {
		return 0
	}
	return r.cfg.Lag.Extension(hops)
}

// suspects reports whether this server suspects its leader, either because heartbeats timed out
// (silent) or because the leader's process was reported gone.
func (r *Replica) suspects() (silent, gone bool) {
	if running := r.running.Load(); running == nil || running.State() == raft.Leader {
		return false, false
	}
	last := r.lastContact()
	r.suspicion.mu.Lock()
	defer r.suspicion.mu.Unlock()
	return r.suspicion.timedOut == last, r.suspicion.gone == last
}

// followerState is the state that the timer loop, Replica.watch, keeps while this server isn't the
// leader.
type followerState struct {
	began          time.Time // when this server started or stepped down
	leaderTimedOut bool      // the leader's heartbeats had timed out at the last check

	// preVoteAfter is the value of lastContact when the latest pre-vote started. If there has been a
	// newer contact, the pre-vote backoff starts over.
	preVoteAfter contactID
	backoff      time.Duration // delay between the next pre-vote and its retry
	// nextPreVote is when the next pre-vote is due, before any extension for scheduling lag.
	nextPreVote time.Time
}

// follow runs a follower's timers: it starts a pre-vote if one is due. It returns the time at which
// follow should be called again.
func (r *Replica) follow(f *followerState) time.Time {
	if f.began.IsZero() {
		f.began = time.Now()
	}
	last := r.lastContact()
	silent, gone := r.suspects()
	if !silent && r.untilSuspicion(f, last) <= 0 {
		// The leader's heartbeats seem to have timed out. Yield to the other goroutines and then check
		// again, because one of them may be about to deliver a heartbeat.
		r.cfg.Lag.Measure(time.Now())
		silent = r.untilSuspicion(f, last) <= 0 && r.lastContact() == last
	}
	r.suspicion.mu.Lock()
	if silent {
		r.suspicion.timedOut = last
	}
	campaignEnds := r.suspicion.campaignDeadline
	r.suspicion.mu.Unlock()
	if silent != f.leaderTimedOut {
		f.leaderTimedOut = silent
		base.Wake(r.Changes)
	}
	if !silent && !gone {
		r.keepStreamsWarm()
		// Sleep for at most SuspectAfter, because the timeout shrinks if scheduling lag drops.
		return time.Now().Add(min(r.untilSuspicion(f, last), SuspectAfter))
	}
	if f.preVoteAfter != last {
		f.preVoteAfter = last
		f.backoff = firstPreVoteBackoff
		f.nextPreVote = time.Time{}
	}
	voters := r.voters()
	isCampaigning := time.Until(campaignEnds) > 0
	if !hasServer(voters, r.id()) || isCampaigning {
		return time.Now().Add(electionStagger)
	}
	extension := r.extension(last, 1)
	if time.Since(f.nextPreVote) >= extension {
		// The goroutine exits once its RPCs return or time out.
		r.cfg.Spawner.GoIn(&r.watching, func() { r.campaign(voters, last) })
		// Retry less often during shutdown. This server has probably been removed from the configuration
		// without being told, and every pre-vote would open new streams.
		if r.isStopping() {
			f.backoff = 2 * SuspectAfter
		}
		f.nextPreVote = time.Now().Add(f.backoff + base.Jitter(f.backoff/2))
		f.backoff = min(2*f.backoff, HeartbeatInterval)
	}
	return f.nextPreVote.Add(extension)
}

// untilSuspicion returns the time left before this server suspects that its leader has failed. The
// timeout runs from the given contact with the leader. If this server started or stepped down after
// that contact, the timeout runs from then instead, because the server wasn't expecting heartbeats
// any earlier.
func (r *Replica) untilSuspicion(f *followerState, last contactID) time.Duration {
	timeout := SuspectAfter + r.extension(last, heartbeatHops)
	silence := min(time.Since(last.at), time.Since(f.began))
	return timeout - silence
}

// voters returns the voters of the latest configuration.
func (r *Replica) voters() []raft.Server {
	servers := slices.Clone(r.running.Load().GetConfiguration().Configuration().Servers)
	return slices.DeleteFunc(servers, func(s raft.Server) bool { return s.Suffrage != raft.Voter })
}

// campaign runs a pre-vote. If this server wins, it waits for its turn among the followers (see
// rank.go) and then starts an election. The election is skipped if the given contact with a leader
// or candidate is no longer the most recent one. Calls may overlap, so an unresponsive voter
// doesn't delay later pre-votes.
func (r *Replica) campaign(voters []raft.Server, last contactID) {
	began := time.Now()
	if !r.winsPreVote(voters) {
		return
	}
	roundTrip := time.Since(began)
	_, leader := r.Raft.LeaderWithID()
	earlier := r.candidates.rank(voters, r.id(), leader)
	voteOnDisk := voteWrites * time.Duration(r.store.lastWrite.Load())
	oneTurn := max(electionStagger, 2*voteOnDisk) + 2*roundTrip
	wait := time.Duration(earlier) * oneTurn
	if _, gone := r.suspects(); !gone {
		wait += 2 * max(0, roundTrip-r.extension(last, 1))
	}
	if r.sleep(wait) != nil {
		return
	}
	if earlier > 0 {
		// Another follower is due to campaign before us. The time we allowed it is based on our
		// pre-vote's round trip, and may be too short on an overloaded process: the round trip may have
		// been unusually fast, or the load may have started since. To avoid a split vote, extend the wait
		// according to the current scheduling lag.
		r.cfg.Lag.Measure(time.Now())
		if r.sleep(r.extension(last, earlier*campaignHops)-2*roundTrip) != nil {
			return
		}
	}
	// Synchronize with Raft's main loop, which may still be persisting a vote for another server. Such
	// a vote cancels our campaign, so it must be visible to beginCampaign below. enterTerm(0) changes
	// nothing, but waits for the main loop to respond.
	r.enterTerm(0)
	length := SuspectAfter + 2*(roundTrip+voteOnDisk) + r.cfg.Lag.Extension(callHops)
	if !r.beginCampaign(last, length) {
		return
	}
	if r.Raft.State() == raft.Candidate {
		// The previous campaign failed. Revert to follower first, because only a follower can be
		// instructed to campaign (see refusedvotes.go).
		r.enterTerm(last.term + 1)
	}
	_ = r.CampaignNow() // on failure, the next pre-vote tries again
}

// sleep waits for d. It returns an error if the replica shuts down first.
func (r *Replica) sleep(d time.Duration) error {
	if d <= 0 {
		return nil
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-r.transport.closed:
		return raft.ErrRaftShutdown
	}
}

// beginCampaign records the start of a campaign with the given timeout. It returns false if the
// given contact with a leader or candidate is no longer the most recent one, or if the previous
// campaign hasn't timed out yet.
func (r *Replica) beginCampaign(last contactID, length time.Duration) bool {
	r.suspicion.mu.Lock()
	defer r.suspicion.mu.Unlock()
	if r.lastContact() != last || time.Until(r.suspicion.campaignDeadline) > 0 {
		return false
	}
	r.suspicion.campaignDeadline = time.Now().Add(length)
	return true
}

// winsPreVote reports whether a majority of voters have no leader and would vote for this server.
func (r *Replica) winsPreVote(voters []raft.Server) bool {
	index, term, ok := r.lastEntry()
	if !ok {
		return false
	}
	req := &raft.RequestPreVoteRequest{RPCHeader: r.header(), Term: r.Raft.CurrentTerm() + 1, LastLogIndex: index, LastLogTerm: term}
	r.candidates.record(r.lastContact(), r.id(), logEnd{term, index})
	answers := make(chan bool, len(voters))
	for _, v := range voters {
		if v.ID == r.id() {
			answers <- true
			continue
		}
		r.cfg.Spawner.GoIn(&r.watching, func() { // exits when the RPC returns or times out
			var resp raft.RequestPreVoteResponse
			err := caughtTransport{r.transport, r.cfg.Spawner}.RequestPreVote(v.ID, v.Address, req, &resp)
			answers <- err == nil && resp.Granted
			if err == nil && resp.Term > req.Term { // we missed an election
				r.enterTerm(resp.Term)
			}
		})
	}
	granted := 0
	for range voters {
		if <-answers {
			granted++
		}
		if granted > len(voters)/2 {
			return true
		}
	}
	return false
}

// lastEntry returns the index and term of the last log entry, falling back to the newest snapshot
// if that entry has been compacted.
func (r *Replica) lastEntry() (index, term uint64, ok bool) {
	index = r.Raft.LastIndex()
	var last raft.Log
	if r.parallel.GetLog(index, &last) == nil {
		return index, last.Term, true
	}
	snapshots, err := r.confs.Snapshots().List()
	if err != nil || len(snapshots) == 0 {
		return 0, 0, false
	}
	return snapshots[0].Index, snapshots[0].Term, true
}

// CampaignNow starts an election without a pre-vote, for example on first startup or on a sole
// voter. It works by sending this server Raft's leadership transfer message (TimeoutNow).
func (r *Replica) CampaignNow() error {
	return r.validator.deliver(&raft.TimeoutNowRequest{RPCHeader: r.header()})
}
