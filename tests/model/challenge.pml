/* Checks the waits that exist for availability. After a witness outage, a candidate must not
   replace a cluster whose leader can write whenever the candidate can. And when a cluster dies, a
   survivor must take over before a non-member does. A non-member is a process that saw the
   cluster's heartbeats but couldn't join it.

   A tick is one heartbeat interval. In each tick, the leader attempts one heartbeat and the
   candidate takes one step, in either order. An outage fails either all calls or only swaps.

   Search bounds: one candidate and one non-member; the witness timeout W is four heartbeat
   intervals. */
#include "witness.h"

#define W      4
#define NOTICE 2
#define EXTRA  3 /* the non-member's additional wait, one SessionTTL */

#define WORKS     0
#define READ_ONLY 1
#define DOWN      2
byte store;
bit noticed;   /* one of the candidate's calls failed during this outage */
bit recovered; /* the leader has written a heartbeat since the last outage */
bit hadOutage;

bit alive = true;
bit leaderDone, candidateDone;
bit challenged; /* the record's challenge flag */
bit beaten;     /* the record has a heartbeat that the candidate hasn't read */
byte quiet;     /* ticks since the last heartbeat */

byte waited;    /* ticks since the candidate first read the current heartbeat */
bit sawFlag;    /* the candidate has read the challenge flag since its last failed call */
byte notice;    /* ticks since that read */
bit replaced;

/* workingClusterStays: A cluster whose leader can write whenever the candidate can is never
     replaced.
   survivorFirst: A survivor of a dead cluster takes over before a non-member does. */
bit workingClusterStays = true, survivorFirst = true;

#if defined(NO_CHALLENGE)
#define leaderHadNotice true
#elif defined(NO_NOTICE)
#define leaderHadNotice sawFlag
#else
#define leaderHadNotice (sawFlag && notice >= NOTICE)
#endif

#ifdef CHALLENGES_EARLY
#define challengeIsDue true
#else
#define challengeIsDue (waited >= W - NOTICE)
#endif

#ifdef NONMEMBER_WAITS_W
#define nonMemberWait W
#else
#define nonMemberWait (W + EXTRA)
#endif

inline fail() {
  noticed = true;
#ifndef NOTICE_OUTLASTS_FAILURE
  sawFlag = false; notice = 0
#endif
}

inline read() {
  if
  :: beaten -> beaten = false; waited = 0; sawFlag = false; notice = 0
  :: else
  fi;
  sawFlag = challenged
}

inline beginOutage(kind) { store = kind; noticed = false; recovered = false; hadOutage = true }

active proctype world() {
end:
  do
  :: d_step {
       !leaderDone && !replaced ->
       leaderDone = true;
       if
       :: alive && store == WORKS ->
#ifndef FLAG_OUTLASTS_BEAT
          challenged = false;
#endif
          beaten = true; quiet = 0; recovered = true
       :: else
       fi
     }
  :: atomic {
       !candidateDone && !replaced ->
       candidateDone = true;
       if
       :: store == DOWN -> fail()
       :: else ->
          read();
          if
          :: waited >= W && leaderHadNotice && store == WORKS ->
             goal(hadOutage, "reached: a takeover of a dead cluster after an outage\n");
             require(workingClusterStays, !alive);
             replaced = true
          :: waited >= W && leaderHadNotice && store == READ_ONLY -> fail()
          :: else ->
             if
             :: !challenged && challengeIsDue && store == WORKS -> challenged = true
             :: !challenged && challengeIsDue && store == READ_ONLY -> fail()
             :: else
             fi
          fi
       fi
     }
  :: d_step { /* Worst case: the non-member read the last heartbeat as soon as it was written. */
       quiet >= nonMemberWait && !alive && !hadOutage && !replaced -> require(survivorFirst, false)
     }
  :: d_step { store == WORKS -> beginOutage(DOWN) }
#ifdef SWAPS_FAIL_AGAIN
  :: d_step { store == WORKS -> beginOutage(READ_ONLY) }
#else
  :: d_step { store == WORKS && recovered -> beginOutage(READ_ONLY) }
#endif
  :: d_step { store == READ_ONLY || store == DOWN && noticed -> store = WORKS }
  :: alive = false
  :: d_step {
       leaderDone && candidateDone ->
       leaderDone = false; candidateDone = false;
       up(waited, W); up(quiet, W + EXTRA);
       notice = (sawFlag -> min(notice + 1, NOTICE) : 0)
     }
  od
}
