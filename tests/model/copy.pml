/* Checks a new process whose witness holds a copy of the record, for example from a restored dump
   or a cloned namespace. Such a process must neither become a voter nor replace the cluster it
   found. A clone, whose Peers lists only other clones, must not acquire locks either.

   A candidate that has the real record can't reach any server. The model follows only one
   successor. SessionTTL is one tick.

   Search bounds: one new process; one takeover.

   Differences from the library:
   - In the library, three kinds of server can become leader without having verified their witness:
     one that was a voter before the cluster added the witness, one that restarts from its DataDir,
     and one that was added by an old build. */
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
bit restored;  /* the process's store contains a record */
byte state;
bit hasRead;   /* its last read returned a record */
bit advanced;  /* its store has received a new heartbeat since that read */
bit rewritten; /* its store has received a new version since that read */
bit requested; /* the leader has reported writing a heartbeat since that read */
byte rounds;
bit leaderless;
byte lost;     /* ticks since the process lost its leader */

bit alive = true; /* the old cluster has a quorum */
bit electing;     /* the old cluster is temporarily leaderless */
byte lease;
byte quiet;       /* ticks since the last heartbeat in the real record */
bit replaced, copyReplaced;
byte grace;

/* cloneTakesNoLock: A process of a cloned service never acquires a lock in the original's cluster.
   rightWitnessStays: A process that has the cluster's real witness never stops with ErrInvalid. */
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

/* The clones only list each other. All of them have joined, but none has verified its witness. */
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

/* Assumptions for the pre-takeover probe: the process reaches some server, unless it has been
   partitioned for less than W, and a running cluster holds a lease at that moment. The server
   doesn't have to be the leader. */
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
  :: d_step { restored -> rewritten = true } /* A challenge or a tombstone is written. */
#ifdef MARK_IS_BEAT
  :: d_step { restored -> advanced = true }
#endif
  :: d_step { alive && !replaced -> beatTrueRecord() }
  :: d_step { state == UNPROVEN && alive && !replaced -> beatTrueRecord(); requested = true }
#ifdef FAILED_BEAT_COUNTS
  :: requested = true
#endif
  :: atomic { /* The process reads the record. */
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
  :: d_step { /* The process becomes leader and writes heartbeats to its own store. */
       state == VOTER && alive && copied && restored && !copyReplaced -> lease = leaseOf(W)
     }
  :: atomic { /* The process opens a session and acquires a lock. */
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
