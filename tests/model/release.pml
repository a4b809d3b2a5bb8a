/* A cluster gives its witness up without a stop: its leader releases the record, and then commits
   that it needs no lease. It may add the witness again, any number of times.

   The cluster has begun with a takeover. So its fences are ahead of the clock, and the cluster that
   it has replaced may still have a majority, and may reach the witness again at any time. A roll
   call passes only when the cluster has died. WitnessTimeout and SessionTTL are one tick each.

   The search is bounded: one earlier and one later cluster.

   The library differs from this model:
   - A roll call has steps, which rollcall.pml checks, and its conditions apply from the release
     on. Here it is right or wrong as a whole. */
#include "witness.h"

#define OWN    0
#define NEXT   1
#define FORMER EARLIER
#define AHEAD  3 /* the distance of the first fences from the clock */

bit released; /* the flag in the record, which names no cluster then */
bit losable;  /* the store has not acknowledged the release, and a failover would undo it */
byte quiet;   /* the time since the last beat or blank record */

bit alive = true, flag = true;
byte lease;
byte ahead = AHEAD; /* how far the fences are ahead of the clock */
byte greatestAhead; /* the same for the last fence that a holder has got */

#define IDLE         0
#define SENT         1 /* the leader has swapped the release in, and has no reply */
#define ACKNOWLEDGED 2
#define BLANKED      3 /* it has written the blank record that adds the witness again */
byte step;
bit lateReply; /* only for a mutant: the acknowledgement of an earlier release is on its way */

bit hasNext, nextHasWitness;
byte grace;
byte formerLease;

#define blank (cluster[record] == BLANK) /* OWN is its owner */
#define isOwn (cluster[record] == OWN || blank)

#ifdef FENCES_AHEAD
#define clockHasPassed true
#else
#define clockHasPassed (ahead == 0)
#endif

#if defined(COMMITS_FIRST)
#define mayDropFlag clockHasPassed
#elif defined(COMMITS_ON_READ)
#define mayDropFlag released
#else
#define mayDropFlag (step == ACKNOWLEDGED || lateReply)
#endif

inline write(c) { cluster[record] = c; released = false; losable = false; quiet = 0 }

inline found(hasWitness, time) { hasNext = true; nextHasWitness = hasWitness; grace = time }

active proctype own() {
  cluster[record] = OWN;
end:
  do
  :: d_step { /* A beat, also over the release: the leader has changed, or has got no reply. */
#ifdef NO_COMMIT /* A deposed leader reads again, and does not learn of the commit. */
       alive && isOwn ->
#else
       alive && isOwn && flag ->
#endif
#ifdef LATE_REPLY_COUNTS
       lateReply = (step == SENT);
#endif
       write(OWN); lease = leaseOf(1); step = IDLE
     }
  :: d_step {
       alive && flag && cluster[record] == OWN && clockHasPassed ->
       cluster[record] = BLANK; released = true; losable = true; step = SENT
     }
  :: d_step { losable -> cluster[record] = OWN; released = false; losable = false; step = IDLE }
  :: d_step { losable -> losable = false }
  :: d_step { step == SENT && !losable -> step = ACKNOWLEDGED }
  :: d_step { alive && flag && mayDropFlag -> flag = false; step = IDLE }
  :: d_step { alive && !flag && blank -> write(BLANK); lease = leaseOf(1); step = BLANKED }
  :: atomic {
       alive && step == BLANKED ->
       printf("reached: the cluster adds the witness again\n");
       flag = true; step = IDLE
     }
  :: step = IDLE /* An election. */
  :: atomic {
       alive && (!flag || lease > 0) ->
       goal(!flag && lease == 0, "reached: a grant without a lease\n");
       grantFor(OWN, 1); greatestAhead = ahead
     }
  :: d_step { alive = false; lease = 0; step = IDLE }
  od
}

active proctype former() {
end:
  do
#ifdef BEATS_ANY_BLANK
  :: d_step { blank -> write(FORMER); formerLease = leaseOf(1) }
#endif
  :: d_step { formerLease > 0 -> grantFor(FORMER, 1) }
  od
}

#if defined(TAKES_RELEASED)
#define mayTakeOver (cluster[record] == OWN || released)
#elif defined(REFORM_FOR_RUNNING)
#define mayTakeOver (cluster[record] == OWN || released && !flag)
#else
#define mayTakeOver (cluster[record] == OWN || released && !alive) /* the second needs Reform */
#endif

#ifdef WRONG_PEERS
#define rollCallPasses true
#else
#define rollCallPasses (!alive)
#endif

active proctype next() {
end:
  do
  :: d_step { !hasNext && mayTakeOver && quiet >= 1 -> write(NEXT); found(true, 1) }
  :: d_step { /* Processes with Peers and a witness found a cluster, which adds it. */
       !hasNext && blank && rollCallPasses ->
#ifdef RELEASED_IS_CLEAN
       found(true, !released);
#else
       found(true, 1);
#endif
       write(NEXT)
     }
  :: d_step { !hasNext && !flag && rollCallPasses -> found(false, 1) } /* They have no witness. */
  :: atomic { /* With a witness the fences rise above the ceiling, and otherwise to the clock. */
       hasNext && grace == 0 ->
       goal(!nextHasWitness, "reached: a grant by a next cluster without a witness\n");
       grantFor(NEXT, 1);
       require(fencesRise, nextHasWitness || greatestAhead == 0)
     }
  :: d_step {
       down(holds); down(lease); down(formerLease); down(grace); down(ahead); down(greatestAhead);
       up(quiet, 1)
     }
  od
}
