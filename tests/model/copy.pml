/* A new process may have a copy of the record: a restored dump, or a cloned namespace. It must not
   vote, and must not replace the cluster that it has found. A clone, whose Peers lists only
   other clones, must take no lock either.

   A candidate with the true record reaches nobody. Only one successor is followed. SessionTTL is
   one tick.

   The search is bounded: one new process; one takeover.

   The library differs from this model:
   - Three kinds of server can lead without having verified their witness: one that has voted
     before the cluster added the witness, one that returns with its DataDir, and one that an old
     build has added. */
#include "witness.h"

#define OLD 0
#define NEW 1
#define W      2
#define ROUNDS 3

#define UNPROVEN 0
#define PROVEN   1
#define VOTER    2
#define STOPPED  3

bit copied, clone;
bit restored;  /* the store of the process has a record */
byte state;
bit hasRead;   /* its last read has shown a record */
bit advanced;  /* since that read, its store has got another beat */
bit rewritten; /* since that read, its store has got another version */
bit requested; /* since that read, the leader has reported a beat */
byte rounds;
bit leaderless;
byte lost;     /* the time since it has lost its leader */

bit alive = true; /* the old cluster has a majority */
bit electing;     /* it has no leader just now */
byte lease;
byte quiet;       /* the time since the last beat in the true record */
bit replaced, copyReplaced;
byte grace;

/* cloneTakesNoLock: A process of a cloned service takes no lock in the original's cluster.
   rightWitnessStays: A process with the cluster's witness does not stop with ErrInvalid. */
bit cloneTakesNoLock = true, rightWitnessStays = true;

#if defined(NAME_IS_PROOF)
#define showsProof restored
#elif defined(VERSION_IS_PROOF)
#define showsProof (hasRead && rewritten)
#elif defined(APPEARING_IS_PROOF)
#define showsProof advanced
#else
#define showsProof (hasRead && advanced)
#endif

#ifdef VOTES_UNPROVEN
#define mayVote (state <= PROVEN)
#else
#define mayVote (state == PROVEN)
#endif

/* The clones list each other. They have all joined, and none of them has the proof. */
#ifdef ANY_PEER_VOUCHES
#define peerVouches true
#else
#define peerVouches (!clone)
#endif

#ifdef WAIT_FROM_READ
#define waitedEnough leaderless
#else
#define waitedEnough (lost >= W)
#endif

/* The conditions of the dial: the process reaches some server unless it is cut off for less than W,
   and a cluster that runs has a lease at that time. The server need not lead. */
#ifdef UNREACHABLE
#define reachesServer false
#else
#define reachesServer (alive && lost >= W)
#endif
#ifdef LEASE_LAPSES
#define mayDial true
#else
#define mayDial (!alive || lease > 0)
#endif

#if defined(NO_DIAL)
#define dialPasses true
#elif defined(ONLY_LEADER_OBJECTS)
#define dialPasses !(reachesServer && lease > 0 && !electing)
#else
#define dialPasses !(reachesServer && lease > 0)
#endif

inline beatTrueRecord() {
  lease = leaseOf(W); quiet = 0;
  advanced = advanced || !copied; rewritten = rewritten || !copied
}

active proctype process() {
  atomic {
    if
    :: restored = true
    :: copied = true
    :: copied = true; clone = true
    fi
  };
end:
  do
  :: d_step { !restored -> restored = true; advanced = true; rewritten = true }
  :: d_step { restored -> rewritten = true } /* A challenge, or a server is marked. */
#ifdef MARK_IS_BEAT
  :: d_step { restored -> advanced = true }
#endif
  :: d_step { alive && !replaced -> beatTrueRecord() }
  :: d_step { state == UNPROVEN && alive && !replaced -> beatTrueRecord(); requested = true }
#ifdef FAILED_BEAT_COUNTS
  :: requested = true
#endif
  :: atomic { /* The process reads. */
       state == UNPROVEN ->
       if
       :: showsProof -> state = PROVEN; rounds = 0
       :: else -> rounds = rounds + requested
       fi;
       hasRead = restored; advanced = false; rewritten = false; requested = false;
       if
       :: rounds == ROUNDS ->
          printf("reached: a process with a copy stops\n");
          require(rightWitnessStays, copied);
          state = STOPPED
       :: else
       fi
     }
  :: atomic { mayVote -> printf("reached: a vote after the proof\n"); state = VOTER }
  :: d_step { /* It leads, and beats in its own store. */
       state == VOTER && alive && copied && restored && !copyReplaced -> lease = leaseOf(W)
     }
  :: atomic { /* It opens a session, and takes a lock. */
       state != STOPPED && (state != UNPROVEN || peerVouches) ->
       goal(state == UNPROVEN, "reached: a lock before the proof\n");
       require(cloneTakesNoLock, !clone)
     }
  :: d_step { leaderless = !leaderless; lost = 0 }
  :: d_step {
       state == UNPROVEN && copied && hasRead && waitedEnough && mayDial && dialPasses &&
       !replaced && !copyReplaced ->
       copyReplaced = true; grace = 1
     }
  :: d_step { quiet >= W && !replaced && !copyReplaced -> replaced = true; grace = 1 }
  :: alive = false
  :: electing = !electing
  :: d_step { alive && !electing && lease > 0 -> grantFor(OLD, 1) }
  :: atomic {
       (replaced || copyReplaced) && grace == 0 ->
       goal(copyReplaced, "reached: the copy follows a cluster that has died\n");
       grantFor(NEW, 1)
     }
  :: d_step {
       down(holds); down(lease); down(grace); up(quiet, W);
       lost = (leaderless -> min(lost + 1, W) : 0)
     }
  od
}
