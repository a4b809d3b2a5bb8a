/* Checks a succession of clusters that share one witness record. Each replaces its predecessor
   through a takeover, after a clean shutdown, or after Reform. The properties are:
   - Two clusters never have a holder at the same time.
   - Fencing tokens always increase.
   - A durable cluster that has granted a lock is only replaced after Reform, or after it has
     stopped and DataDir has been removed.

   No process has Peers; adding.pml covers that case.

   There are two slots, called places. Each holds either a process that is watching the record or
   the cluster that this process bootstrapped. A cluster that takes no steps is effectively paused.
   A heartbeat is a single step, because that yields the longest lease of any case in lease.pml.

   Search bounds: two clusters at a time, and any number in sequence; four tokens.

   Differences from the library:
   - The library has many keys, so a clean shutdown must consider every grant that a session
     holds. */
#include "witness.h"

/* Unlike other switches, TIMES, FENCES and DURABLE don't disable a rule. They add behaviors. */
#ifdef TIMES
#define own(i) i + 1 /* each place's WitnessTimeout and SessionTTL */
#else
#define own(i) 1
#endif
#ifdef FENCES
#define CEILING 4
#else
#define CEILING 0
#endif
#ifdef DURABLE
#define onDisk(i) (i == 0)
#else
#define onDisk(i) false
#endif

#define FREE     0 /* the process has no cluster */
#define GRACE    1
#define OPENING  2 /* the leader wrote the heartbeat that completes the grace period */
#define GRANTING 3
#define RETIRED  4 /* the cluster committed its own termination */

byte phase[2], grace[2];
byte quiet;     /* ticks since the last swap; a process may have been watching for all of them */
bit flying[2];  /* a swap is in flight, and expects the record's current version */
bit tried[2];   /* the process sent a swap under its current ID */
bit atOnce[2];  /* that swap replaces a vacant record */
bit reform[2];  /* an operator called Reform, possibly by mistake */
byte lease[2], leaseTTL[2], leaseCeiling[2], fence[2];
bit orphan;     /* a swap is in flight for an ID that no process remembers */
bit isStopped;  /* the record's "stopped" flag */

/* These variables are only used by properties and goals. */
bit promised;   /* the recorded cluster is durable and has granted a lock */
bit left;       /* its processes left, and it has written no heartbeat since */
bit vouched;    /* an operator wrote that cluster off after the record last changed */
/* durableStays: A durable cluster that has granted a lock is only replaced after Reform, or by a
     process without a DataDir after all of the cluster's processes have left. */
bit durableStays = true;
byte takeovers; /* takeovers since the last grant, capped at 2 */

#define me     _pid
#define vacant (cluster[record] == BLANK || ended[record])

#if defined(NO_WAIT)
#define waitedEnough true
#elif defined(REFORM_AT_ONCE)
#define waitedEnough (vacant || quiet >= wait[record] || reform[me])
#elif defined(STOPPED_AT_ONCE)
#define waitedEnough (vacant || quiet >= wait[record] || isStopped)
#else
#define waitedEnough (vacant || quiet >= wait[record])
#endif

#if defined(ANY_RECORD)
#define mayReplace true
#elif defined(STOPPED_FOR_ANY)
#define mayReplace (!durable[record] || reform[me] || isStopped)
#else
#define mayReplace (!durable[record] || reform[me] || isStopped && !onDisk(me))
#endif

#define idle (holds == 0 || grantor != me) /* no session holds a grant */
#if defined(ENDS_IN_GRACE)
#define mayEnd (phase[me] != FREE && idle && !onDisk(me))
#elif defined(ENDS_WITH_SESSIONS)
#define mayEnd (phase[me] == GRANTING && !onDisk(me))
#elif defined(DURABLE_ENDS)
#define mayEnd (phase[me] == GRANTING && idle)
#else
#define mayEnd (phase[me] == GRANTING && idle && !onDisk(me))
#endif

/* Every swap changes the version, which makes all other in-flight swaps fail. */
inline written() {
  quiet = 0; flying[0] = false; flying[1] = false; orphan = false;
#ifndef REFORM_LASTS
  reform[0] = false; reform[1] = false;
#endif
#ifndef STOPPED_LASTS
  isStopped = false;
#endif
  left = false; vouched = false
}

/* The witness stores cluster c's first record. t is the founder's WitnessTimeout and SessionTTL. */
inline replace(c, t) {
  durableStays = (!promised || vouched);
  assert(durableStays);
  promised = false;
  takeovers = (vacant || takeovers == 2 -> takeovers : takeovers + 1);
#ifdef TAKEOVER_LOWERS_TTL
  ttl[record] = t;
#else
  ttl[record] = (vacant -> t : max(ttl[record], t));
#endif
  wait[record] = t;
#ifdef TAKEOVER_DROPS_CEILING
  ceiling[record] = 0;
#endif
  cluster[record] = c; ended[record] = false; durable[record] = false;
  written()
}

inline dropID() {
  cluster[record] = (cluster[record] == me -> EARLIER : cluster[record]);
  grantor = (grantor == me -> EARLIER : grantor);
  orphan = orphan || flying[me];
  flying[me] = false; tried[me] = false; atOnce[me] = false
}

inline forget() {
  phase[me] = FREE; grace[me] = 0; reform[me] = false;
  lease[me] = 0; leaseTTL[me] = 0; leaseCeiling[me] = 0; fence[me] = 0
}

inline beat() {
  written();
  lease[me] = leaseOf(wait[record]); leaseTTL[me] = ttl[record]; leaseCeiling[me] = ceiling[record]
}

inline raiseCeiling() {
  ceiling[record] = max(ceiling[record], (fence[me] < CEILING -> fence[me] + 1 : CEILING))
}

active [2] proctype place() {
end:
  do
  :: d_step { /* The process sends a swap. The witness may apply it at any later time, or never. */
       phase[me] == FREE && !flying[me] && waitedEnough && mayReplace ->
#ifdef ONE_ID
       atOnce[me] = atOnce[me] || vacant;
#else
       dropID();
       atOnce[me] = vacant;
#endif
       vouched = vouched || left && !onDisk(me); /* The operator removed DataDir. */
       tried[me] = true; flying[me] = true
     }
  :: d_step { flying[me] -> replace(me, own(me)) }
  :: d_step { /* The process sees its own ID, in the reply or in a later read. */
       phase[me] == FREE && tried[me] && cluster[record] == me ->
       forget();
       phase[me] = GRACE;
#ifndef NO_GRACE
       grace[me] = (atOnce[me] -> 0 : ttl[record]);
#endif
#ifndef KEEPS_ID
       tried[me] = false; atOnce[me] = false
#endif
     }
  :: d_step { phase[me] == GRACE && cluster[record] == me -> beat() }
  :: d_step { /* An election restarts the grace period. */
       phase[me] == OPENING -> phase[me] = GRACE; grace[me] = ttl[record]
     }
  :: d_step {
       phase[me] == GRACE && grace[me] == 0 && cluster[record] == me ->
#ifndef NO_RAISE
       fence[me] = max(fence[me], ceiling[record]);
#endif
       raiseCeiling();
#ifndef DURABLE_LATER
       durable[record] = onDisk(me);
#endif
       beat();
       phase[me] = OPENING
     }
  :: d_step { phase[me] == OPENING -> phase[me] = GRANTING }
  :: d_step {
#ifdef BEATS_ANY_RECORD
       phase[me] == GRANTING && !vacant ->
#else
       phase[me] == GRANTING && cluster[record] == me && !ended[record] ->
#endif
       raiseCeiling(); durable[record] = onDisk(me); beat()
     }
  :: atomic {
#ifdef NO_LEASE
       phase[me] == GRANTING ->
#else
       phase[me] == GRANTING && lease[me] > 0 ->
#endif
       goal(takeovers == 2 && grantor != NOBODY, "reached: a grant after two takeovers in a row\n");
       goal(takeovers == 0 && grantor == EARLIER, "reached: a grant after a clean end\n");
       grantFor(me, leaseTTL[me]);
       if
       :: cluster[record] == me -> takeovers = 0; promised = onDisk(me)
       :: else
       fi;
#ifdef FENCES
       if
       :: fence[me] < leaseCeiling[me] ->
          goal(fence[me] == CEILING - 1, "reached: the last fence\n");
          deliver(fence[me])
       :: skip
       fi
#endif
     }
  :: d_step { mayEnd -> phase[me] = RETIRED; grace[me] = 0 } /* Commit the termination. */
  :: d_step { /* The leader records the termination in the witness. */
#if defined(ENDS_ANY_RECORD)
       phase[me] == RETIRED ->
#elif defined(ENDS_BEFORE_COMMIT)
       phase[me] == GRANTING && holds == 0 && cluster[record] == me ->
#else
       phase[me] == RETIRED && cluster[record] == me ->
#endif
       ended[record] = true; durable[record] = false;
#ifdef END_DROPS_CEILING
       ceiling[record] = 0;
#else
       ceiling[record] = fence[me];
#endif
       written()
     }
#ifdef LOWERS_IN_GRACE
  :: d_step { phase[me] == GRACE && cluster[record] == me -> ceiling[record] = fence[me]; written() }
#endif
  :: d_step { dropID(); forget() } /* The processes die or yield. The holder may never find out. */
#ifdef KEEPS_ID
  :: d_step { phase[me] != FREE -> forget(); grantor = (grantor == me -> EARLIER : grantor) }
#endif
#ifdef DURABLE
  :: d_step { /* The last processes leave. They may come back with their disks at any time. */
       phase[me] == GRANTING && onDisk(me) && cluster[record] == me && !ended[record] ->
       beat(); isStopped = true; left = true
     }
  :: atomic {
       flying[me] && promised && !reform[me] ->
       printf("reached: a takeover of a stopped cluster without a reform\n")
     }
  :: atomic {
       phase[me] == FREE && !reform[me] ->
       goal(promised && holds > 0 && phase[0] == GRANTING, "reached: a mistaken reform\n");
       reform[me] = true; vouched = true
     }
#endif
  od
}

active proctype world() {
end:
  do
  :: d_step { orphan -> replace(EARLIER, own(0)) }
  :: d_step {
       up(quiet, wait[record]);
       down(holds); down(grace[0]); down(grace[1]); down(lease[0]); down(lease[1]);
       leaseTTL[0] = (lease[0] > 0 -> leaseTTL[0] : 0);
       leaseTTL[1] = (lease[1] > 0 -> leaseTTL[1] : 0);
       leaseCeiling[0] = (lease[0] > 0 -> leaseCeiling[0] : 0);
       leaseCeiling[1] = (lease[1] > 0 -> leaseCeiling[1] : 0)
     }
#ifdef DELETED
  :: d_step { clear(record); written() }
#endif
  od
}
