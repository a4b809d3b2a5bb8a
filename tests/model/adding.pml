/* A cluster that began without a record adds the witness: its leader swaps in a blank record, takes
   a provisional lease, commits the flag, and then beats. A cluster that the roll call founds over
   a missing or blank record does the same before its first grant. A takeover replaces an ended one.

   Place 0 may start with a cluster that grants without a witness. Until the record names that
   cluster, only the roll call protects it, and rollcall.pml checks that. All other roll calls may
   be wrong here. WitnessTimeout and SessionTTL are one tick each.

   The search is bounded: two clusters at a time, and any number in a row; three fences.

   The library differs from this model:
   - A process can be only joining a cluster. Here it counts as free, and that cluster goes on
     without it.
   - The provisional lease lasts 0.8 W, and at most 16 s, so that it covers the calls of a slow
     witness.
   - A process of a durable cluster without the flag gives it up if it has no leader, sees
     another cluster beat, and finds that cluster in gossip. power.pml has this rule, without
     disks.
   - A roll call has steps, which rollcall.pml checks. Here it is right or wrong as a whole. */
#include "witness.h"

#ifdef FENCES
#define CEILING 3
#else
#define CEILING 0
#endif

#define FREE     0
#define GRACE    1
#define OPENING  2 /* the leader has written the beat that ends the grace period */
#define GRANTING 3

byte phase[2], grace[2], fence[2];
byte quiet;      /* the time since the last swap; a process may have read the record ever since */
bit sawBlank[2]; /* a leader without the flag has written a blank record */
byte owner = NOBODY; /* the cluster that has written the blank record */
bit flag[2];     /* the cluster has committed that its leader needs a lease */
byte lease[2], leaseCeiling[2];
bit unnamed;     /* the first cluster runs, and the record has never named it */
bit onDisk;      /* the first cluster is durable */
bit leftOver;    /* the record had ended before the first cluster began */

/* durableStays: A durable cluster that has granted is replaced only after Reform, or by a
   process without a DataDir after all its processes have left. */
bit durableStays = true;

#define blank     (cluster[record] == BLANK && wait[record] > 0)
#define missing   (wait[record] == 0)
#define vacant    (cluster[record] == BLANK || ended[record])
#define foreign   (cluster[record] != me && !vacant)
#define isDurable (me == 0 && onDisk)
#define headroom  (fence[me] < CEILING -> fence[me] + 1 : CEILING)

/* New processes find the first cluster through Peers. But a durable one may have stopped. */
#if defined(WRONG_PEERS) || defined(DURABLE)
#define findsNone true
#elif defined(EMPTY_LIST_PASSES)
#define findsNone (!unnamed || missing)
#else
#define findsNone (!unnamed)
#endif

/* A process without Peers replaces a vacant record. The conditions are that no such process runs
   beside a cluster that the record does not name. */
#if defined(TAKES_MISSING)
#define replacesAtOnce missing
#elif defined(OLD_RECORD)
#define replacesAtOnce ended[record]
#else
#define replacesAtOnce (ended[record] && !leftOver)
#endif
#ifdef TAKES_BLANK
#define replacesBlank blank
#else
#define replacesBlank (blank && findsNone && mayWin)
#endif

/* With Peers, an ended record needs a roll call, or a wait if addresses stay silent. The condition
   is that no cluster without the witness runs at these addresses. */
#if defined(TAKES_ENDED)
#define replacesEnded ended[record]
#elif defined(SILENT_CLUSTER)
#define replacesEnded (ended[record] && (findsNone || quiet >= 1))
#else
#define replacesEnded (ended[record] && findsNone)
#endif

/* The condition that no other cluster wins the record between the flag of a durable cluster and its
   first beat. That needs a pause of the durable cluster just then. */
#ifdef LOSES_BLANK
#define mayWin true
#else
#define mayWin (me == 0 || !(onDisk && unnamed && sawBlank[0]))
#endif

#if defined(BLANKS_EARLY)
#define stale (foreign && quiet >= 1 && !durable[record])
#elif defined(BLANKS_DURABLE)
#define stale (foreign && quiet >= 2)
#else
#define stale (foreign && quiet >= 2 && !durable[record])
#endif

#ifdef NO_RAISE
#define raiseFences() skip
#else
#define raiseFences() fence[me] = max(fence[me], ceiling[record])
#endif

inline write(c) {
  cluster[record] = c; wait[record] = 1; ended[record] = false; durable[record] = false;
  quiet = 0; owner = (c == BLANK -> me : NOBODY); leftOver = false
}

/* During the grace period, a beat leaves the ceiling alone. */
inline beat() {
  write(me);
  ceiling[record] = (phase[me] == GRACE -> ceiling[record] : max(ceiling[record], headroom));
  durable[record] = isDurable;
  lease[me] = leaseOf(1); leaseCeiling[me] = ceiling[record];
  unnamed = (unnamed && me != 0)
}

inline start(time) { phase[me] = GRACE; grace[me] = time }

proctype place(byte me) {
end:
  do
  :: d_step { /* The processes have read a missing or blank record, some time ago. */
       phase[me] == FREE && findsNone -> start(1)
     }
  :: d_step { /* A takeover. Without Peers, it also replaces a blank record. */
       phase[me] == FREE && (foreign || replacesBlank) && !durable[record] && quiet >= 1 ->
#ifdef BLANK_IS_CLEAN
       if
       :: blank -> start(0)
       :: else -> start(1)
       fi;
#else
       start(1);
#endif
       write(me)
     }
  :: d_step { phase[me] == FREE && replacesAtOnce -> start(0); write(me) }
  :: atomic {
       phase[me] == FREE && replacesEnded && mayWin ->
       goal(leftOver, "reached: a takeover of an ended record, after a cluster without the witness\n");
#ifdef ENDED_IS_CLEAN
       start(0);
#else
       start(1);
#endif
       write(me)
     }
#ifdef ENDED_STAYS /* The new cluster has a process without the witness, and so does not add it. */
  :: d_step { phase[me] == FREE && replacesEnded && holds == 0 -> phase[me] = GRANTING }
#endif
  :: d_step { /* The leader writes a blank record, which gives the provisional lease. */
#ifdef BLANKS_WITH_FLAG
       phase[me] != FREE && (vacant || stale) ->
#else
       phase[me] != FREE && (vacant || stale) && !flag[me] && mayWin ->
#endif
       write(BLANK);
       raiseFences();
       lease[me] = leaseOf(1); leaseCeiling[me] = headroom; sawBlank[me] = true
     }
#ifdef BLANKS_OWN
  :: d_step { phase[me] == GRACE && cluster[record] == me -> write(BLANK) }
#endif
#ifdef LEASE_FROM_NOW
  :: d_step { sawBlank[me] -> lease[me] = leaseOf(1); sawBlank[me] = false }
#endif
  :: d_step { /* A new cluster needs no blank record for the flag: it has no holder yet. */
       sawBlank[me] || phase[me] == GRACE -> flag[me] = true
     }
  :: d_step { /* The cluster beats over its own blank record. */
#ifdef BEATS_WITHOUT_FLAG
       sawBlank[me] && owner == me ->
#else
       flag[me] && owner == me ->
#endif
       beat()
     }
  :: d_step { flag[me] && cluster[record] == me -> beat() }
  :: d_step {
       phase[me] == GRACE && grace[me] == 0 &&
#if defined(OPENS_ON_BLANK)
       flag[me] && lease[me] > 0 -> phase[me] = OPENING
#elif defined(OPENS_WITHOUT_FLAG)
       cluster[record] == me -> phase[me] = OPENING
#else
       flag[me] && cluster[record] == me -> phase[me] = OPENING; raiseFences(); beat()
#endif
     }
  :: d_step { phase[me] == OPENING -> phase[me] = GRANTING }
  :: atomic {
       /* resume.pml checks the grants of a durable cluster that returns without a lease. */
       phase[me] == GRANTING && (!flag[me] || lease[me] > 0) && !(isDurable && unnamed) ->
#if defined(DURABLE)
       goal(isDurable && phase[1] == GRANTING,
            "reached: the durable cluster wins the record from a cluster that has opened\n");
#elif defined(FENCES)
       goal(fence[me] == CEILING - 1 && leaseCeiling[me] == CEILING && phase[1 - me] == GRANTING,
            "reached: the last fence, in a second cluster\n");
#else
       goal(unnamed && flag[me], "reached: a grant under the provisional lease\n");
       goal(leftOver, "reached: a grant beside an ended record\n");
       goal(phase[1 - me] == GRANTING && sawBlank[1 - me] && cluster[record] == me && !sawBlank[me],
            "reached: a grant that follows a cluster which has added the witness\n");
       goal(phase[1 - me] == GRACE && flag[1 - me] && sawBlank[1 - me] && sawBlank[me],
            "reached: one of two clusters wins the blank record\n");
#endif
       grantFor(me, 1);
       if
       :: fence[me] < (flag[me] -> leaseCeiling[me] : CEILING) -> deliver(fence[me])
       :: skip
       fi
     }
  :: d_step { /* A durable cluster reads the ID of another one, and forgets its grants. */
       isDurable && flag[me] && (foreign || blank && owner != me) ->
       durableStays = false;
       assert(durableStays)
     }
  :: d_step { /* The processes die, or yield. The holder may hear nothing. */
       phase[me] != FREE && !isDurable ->
       if
       :: me == 0 && unnamed -> unnamed = false; greatest = 0 /* see fences.pml for these fences */
       :: else
       fi;
       cluster[record] = (cluster[record] == me -> EARLIER : cluster[record]);
       grantor = (grantor == me -> EARLIER : grantor);
       owner = (owner == me -> EARLIER : owner);
       phase[me] = FREE; grace[me] = 0; fence[me] = 0; sawBlank[me] = false; flag[me] = false;
       lease[me] = 0; leaseCeiling[me] = 0
     }
  od
}

init {
  atomic {
    if
    :: phase[0] = GRANTING; unnamed = true;
#ifdef DURABLE
       onDisk = true
#endif
    :: skip
    fi;
    if
    :: cluster[record] = EARLIER; wait[record] = 1; ended[record] = true; leftOver = unnamed
    :: skip
    fi;
    run place(0); run place(1)
  };
end:
  do
  :: d_step {
       down(holds); down(grace[0]); down(grace[1]); down(lease[0]); down(lease[1]); up(quiet, 2)
     }
  od
}
