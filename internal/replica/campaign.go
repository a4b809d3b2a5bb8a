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

// A follower suspects its leader after a silence, or at once if the leader's process is gone. It
// then asks the voters for pre-votes (Ongaro's thesis, 9.6). A voter grants one only if it suspects
// the leader too. So one process with a bad connection or a wrong proof cannot depose the leader.
//
// A follower that was busy waits longer for the leader, because it may have missed heartbeats. It
// stops waiting when it runs normally again and a second voter also hears nothing. The follower
// learns that from the other voter's request for a pre-vote.
//
// The duration of a pre-vote shows how slow the network and the other voters are. The winner waits
// twice that time, and campaigns only if the leader is still silent. So no election starts if all
// answers are slow, but a leader that alone is slow is replaced. The winner's own lag does not
// count for that time, because it has already delayed the suspicion. The winner skips the wait if
// the leader's process is gone, because no late heartbeat can arrive then.

const (
	// firstPreVotePause is the pause after the first pre-vote. It is short, because another voter may
	// notice the leader's death a moment later. The pause doubles up to HeartbeatInterval.
	firstPreVotePause = HeartbeatInterval / 16
	// electionStagger separates the campaigns of the followers, so that they do not split the votes.
	// rank.go has their order.
	electionStagger = HeartbeatInterval / 2
	// voteWrites is the number of writes that Raft needs for a vote, with one to spare. The candidate
	// makes them first, and then each voter.
	voteWrites = 4
	// campaignHops bounds the lag until a follower campaigns: its pre-vote, and twice that time.
	campaignHops = 3 * 2
)

// suspicion is what this server knows about the silence of its leader.
type suspicion struct {
	mu sync.Mutex // guards the fields below
	// Each of these fields stores the last contact at the time of an event. The event counts only
	// while that is still the last contact, so a new heartbeat cancels all three.
	silent    contactID // the leader has been silent for too long
	gone      contactID // the leader's process is gone
	confirmed contactID // another voter has asked for a pre-vote

	campaignEnds time.Time // when the time for this server's last campaign is over
}

// contactID identifies the last contact with a leader or with a candidate that got the vote.
type contactID struct {
	term uint64
	at   time.Time
	from raft.ServerID // set for a heartbeat
}

// lastContact returns the last contact with a leader or a candidate. Once the term has had a
// heartbeat, only heartbeats count, because they wait for the disk of neither server and their gaps
// show a busy leader. Before the first contact it returns the start of the replica, because the
// zero contactID means "no event" in suspicion and followerState.
func (r *Replica) lastContact() contactID {
	running := r.running.Load()
	term := running.CurrentTerm()
	if heartbeat := r.validator.lastHeartbeat.Load(); heartbeat != nil && heartbeat.term >= term {
		return *heartbeat
	}
	return contactID{term: term, at: cmp.Or(running.LastContact(), r.started)}
}

// LastFollowed returns the latest leader that has sent this server a heartbeat, or zero.
func (r *Replica) LastFollowed() (leader wire.UUID) {
	if heartbeat := r.validator.lastHeartbeat.Load(); heartbeat != nil {
		leader, _ = wire.ParseUUID(string(heartbeat.from)) // zero after an error
	}
	return leader
}

// SuspectGone reports that the process of leader is gone from its address. If that is the leader of
// this server, it suspects the leader until it hears from it again.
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

// extension returns the time by which the lag extends a timeout of so many hops. It is 0 if another
// voter has suspected the leader since the contact last, and this process has run normally since
// that contact. The lag cannot explain the leader's silence then.
func (r *Replica) extension(last contactID, hops int) time.Duration {
	r.suspicion.mu.Lock()
	defer r.suspicion.mu.Unlock()
	if r.suspicion.confirmed == last && !r.cfg.Lag.LateSince(last.at) {
		return 0
	}
	return r.cfg.Lag.Extension(hops)
}

// suspects reports whether this server suspects its leader because of silence, and whether the
// leader's process is gone.
func (r *Replica) suspects() (silent, gone bool) {
	if running := r.running.Load(); running == nil || running.State() == raft.Leader {
		return false, false
	}
	last := r.lastContact()
	r.suspicion.mu.Lock()
	defer r.suspicion.mu.Unlock()
	return r.suspicion.silent == last, r.suspicion.gone == last
}

// followerState is what watch remembers while this server does not lead.
type followerState struct {
	began  time.Time // when this server started, or ceased to lead
	silent bool      // whether the leader was silent at the last signal on Replica.Changes

	preVoteAfter contactID     // the contact before the last pre-vote
	pause        time.Duration // between the next pre-vote and the one after it
	nextPreVote  time.Time     // without the extension for the lag
}

// follow starts a pre-vote if one is due. It returns when to call it again.
func (r *Replica) follow(f *followerState) time.Time {
	if f.began.IsZero() {
		f.began = time.Now()
	}
	last := r.lastContact()
	silent, gone := r.suspects()
	if !silent && r.untilSuspicion(f, last) <= 0 {
		// Look again after the other goroutines have run, because one of them may hold a heartbeat.
		r.cfg.Lag.Measure(time.Now())
		silent = r.untilSuspicion(f, last) <= 0 && r.lastContact() == last
	}
	r.suspicion.mu.Lock()
	if silent {
		r.suspicion.silent = last
	}
	campaignEnds := r.suspicion.campaignEnds
	r.suspicion.mu.Unlock()
	if silent != f.silent {
		f.silent = silent
		base.Wake(r.Changes)
	}
	if !silent && !gone {
		r.keepStreamsWarm()
		// Sleep for at most SuspectAfter, because the lag may fall and shorten the timeout.
		return time.Now().Add(min(r.untilSuspicion(f, last), SuspectAfter))
	}
	if f.preVoteAfter != last {
		f.preVoteAfter = last
		f.pause = firstPreVotePause
		f.nextPreVote = time.Time{}
	}
	voters := r.voters()
	isCampaigning := time.Until(campaignEnds) > 0
	if !hasServer(voters, r.id()) || isCampaigning {
		return time.Now().Add(electionStagger)
	}
	extension := r.extension(last, 1)
	if time.Since(f.nextPreVote) >= extension {
		// The goroutine ends with the timeouts of its calls.
		r.cfg.Spawner.GoIn(&r.watching, func() { r.campaign(voters, last) })
		if r.isStopping() { // it has likely missed its removal, and each pre-vote would open new streams
			f.pause = 2 * SuspectAfter
		}
		f.nextPreVote = time.Now().Add(f.pause + base.Jitter(f.pause/2))
		f.pause = min(2*f.pause, HeartbeatInterval)
	}
	return f.nextPreVote.Add(extension)
}

// untilSuspicion returns how much longer the leader may stay silent after the contact last. The
// silence begins no earlier than f.began, because this server expected no heartbeats before.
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

// campaign starts an election if this server wins a pre-vote, and has no contact after last until
// its turn has come. Several calls may overlap, so a silent voter delays no later pre-vote.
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
		// The pre-vote says little about a busy process: it may have been lucky, or the load may have
		// begun since. The follower before this one may need longer, and the votes would be split.
		r.cfg.Lag.Measure(time.Now())
		if r.sleep(r.extension(last, earlier*campaignHops)-2*roundTrip) != nil {
			return
		}
	}
	// Wait for Raft's main loop, because it may still be saving a vote for another server, which
	// counts as a contact. The term 0 changes nothing.
	r.enterTerm(0)
	length := SuspectAfter + 2*(roundTrip+voteOnDisk) + r.cfg.Lag.Extension(callHops)
	if !r.beginCampaign(last, length) {
		return
	}
	if r.Raft.State() == raft.Candidate {
		// The last campaign has failed. Become a follower first, because only a follower may be told to
		// campaign (refusedvotes.go).
		r.enterTerm(last.term + 1)
	}
	_ = r.CampaignNow() // after a failure, the next pre-vote repeats this
}

// sleep waits for d. It fails if the replica stops meanwhile.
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

// beginCampaign reserves the given time for a campaign. It returns false if there was a contact
// after last, or if an earlier campaign still has time.
func (r *Replica) beginCampaign(last contactID, length time.Duration) bool {
	r.suspicion.mu.Lock()
	defer r.suspicion.mu.Unlock()
	if r.lastContact() != last || time.Until(r.suspicion.campaignEnds) > 0 {
		return false
	}
	r.suspicion.campaignEnds = time.Now().Add(length)
	return true
}

// winsPreVote reports whether a majority of voters has no leader and would vote for this server.
func (r *Replica) winsPreVote(voters []raft.Server) bool {
	index, term, ok := r.lastEntry()
	if !ok {
		return false
	}
	req := &raft.RequestPreVoteRequest{RPCHeader: r.header(), Term: r.Raft.CurrentTerm() + 1, LastLogIndex: index, LastLogTerm: term}
	r.candidates.note(r.lastContact(), r.id(), logEnd{term, index})
	answers := make(chan bool, len(voters))
	for _, v := range voters {
		if v.ID == r.id() {
			answers <- true
			continue
		}
		r.cfg.Spawner.GoIn(&r.watching, func() { // ends with the timeout of the call
			var resp raft.RequestPreVoteResponse
			err := caughtTransport{r.transport, r.cfg.Spawner}.RequestPreVote(v.ID, v.Address, req, &resp)
			answers <- err == nil && resp.Granted
			if err == nil && resp.Term > req.Term { // this server has missed an election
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

// lastEntry returns the index and the term of the last entry, which a snapshot may have replaced.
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

// CampaignNow starts an election without a pre-vote, for example at the first start or on the only
// voter. The server gives Raft's leadership transfer message to itself.
func (r *Replica) CampaignNow() error {
	return r.validator.deliver(&raft.TimeoutNowRequest{RPCHeader: r.header()})
}
