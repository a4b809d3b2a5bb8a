/* Checks removing the witness from a running cluster. The leader releases the record, and then
   commits that it no longer needs a lease. The cluster may add the witness again any number of
   times.

   The cluster started with a takeover. Its fencing tokens are therefore ahead of the clock, and the
   cluster it replaced may still have a quorum and regain access to the witness at any time. A roll
   call only passes once the cluster has died. WitnessTimeout and SessionTTL are one tick each.

   Search bounds: one predecessor and one successor.

   Differences from the library:
   - A real roll call takes several steps, which rollcall.pml checks, and its assumptions apply from
     the release onward. Here it is a single step that is either right or wrong. */
#include "witness.h"

#define OWN    0
#define NEXT   1
#define FORMER EARLIER
#define AHEAD  3 /* how far the first tokens are ahead of the clock */

bit released; /* the record's "released" flag; such a record names no cluster */
bit losable;  /* the store hasn't acknowledged the release, so a failover would undo it */
byte quiet;   /* ticks since the last heartbeat or blank record was written */

bit alive = true, flag = true;
byte lease;
byte ahead = AHEAD; /* how far tokens are currently ahead of the clock */
byte greatestAhead; /* the same, for the last token issued to a holder */

#define IDLE         0
#define SENT         1 /* the leader swapped in the release, but has no reply yet */
#define ACKNOWLEDGED 2
#define BLANKED      3 /* the leader wrote a blank record, to add the witness again */
byte step;
bit lateReply; /* an earlier release's acknowledgement is in flight (LATE_REPLY_COUNTS only) */

bit hasNext, nextHasWitness;
byte grace;
byte formerLease;

#define blank (cluster[record] == BLANK) /* a blank record always belongs to OWN */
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
  :: d_step {
       /* A heartbeat. It may overwrite the release, if the leader changed or never got the
          reply. */
#ifdef NO_COMMIT /* A deposed leader rereads the record, unaware of the commit. */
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
#define mayTakeOver (cluster[record] == OWN || released && !alive) /* the latter needs Reform */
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
  :: d_step { /* Processes with Peers and a witness bootstrap a cluster, which adds the witness. */
       !hasNext && blank && rollCallPasses ->
#ifdef RELEASED_IS_CLEAN
       found(true, !released);
#else
       found(true, 1);
#endif
       write(NEXT)
     }
  :: d_step { !hasNext && !flag && rollCallPasses -> found(false, 1) } /* Without a witness. */
  :: atomic {
       /* Tokens advance past the ceiling if there is a witness, and to the clock otherwise. */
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
