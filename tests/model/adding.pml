/* Checks adding a witness to a cluster that started without a record. The leader swaps in a blank
   record, takes a provisional lease, commits the witness flag, and then writes a heartbeat. A
   cluster that bootstraps through a roll call while the record is missing or blank does the same
   before its first grant. The record of a terminated cluster (an "ended" record) is replaced by a
   takeover.

   Place 0 may start out with a cluster that is granting without a witness. Until the record names
   that cluster, only the roll call protects it, which rollcall.pml checks. Every other roll call is
   allowed to be wrong here. WitnessTimeout and SessionTTL are one tick each.

   Search bounds: two clusters at a time, and any number in sequence; three fencing tokens.

   Differences from the library:
   - In the library, a process can be partway through joining a cluster. Here such a process is
     free, and the cluster carries on without it.
   - In the library, the provisional lease lasts for 80% of the witness timeout, up to 16 s, so that
     it covers calls to a slow witness.
   - In the library, a member of a durable cluster without the flag abandons the cluster if it has
     no leader, sees another cluster's heartbeats, and finds that cluster through gossip. power.pml
     models this rule, without disks.
   - A real roll call takes several steps, which rollcall.pml checks. Here it is a single step that
     is either right or wrong. */
#include "witness.h"

#ifdef FENCES
#define CEILING 3
#else
#define CEILING 0
#endif

#define FREE     0
#define GRACE    1
#define OPENING  2 /* the leader wrote the heartbeat that completes the grace period */
#define GRANTING 3

byte phase[2], grace[2], fence[2];
byte quiet;      /* ticks since the last swap; a process may have been watching throughout */
bit sawBlank[2]; /* the leader wrote a blank record before the flag was committed */
byte owner = NOBODY; /* the cluster that wrote the blank record */
bit flag[2];     /* the cluster committed the witness flag, so its leader needs a lease */
byte lease[2], leaseCeiling[2];
bit unnamed;     /* the first cluster is running, and the record has never named it */
bit onDisk;      /* the first cluster is durable */
bit leftOver;    /* the record was already ended when the first cluster started */

/* durableStays: A durable cluster that has granted a lock is only replaced after Reform, or by a
     process without a DataDir after all of the cluster's processes have left. */
bit durableStays = true;

#define blank     (cluster[record] == BLANK && wait[record] > 0)
#define missing   (wait[record] == 0)
#define vacant    (cluster[record] == BLANK || ended[record])
#define foreign   (cluster[record] != me && !vacant)
#define isDurable (me == 0 && onDisk)
#define headroom  (fence[me] < CEILING -> fence[me] + 1 : CEILING)

/* New processes find the first cluster through Peers, unless it is durable and currently down. */
#if defined(WRONG_PEERS) || defined(DURABLE)
#define findsNone true
#elif defined(EMPTY_LIST_PASSES)
#define findsNone (!unnamed || missing)
#else
#define findsNone (!unnamed)
#endif

/* A process without Peers replaces a vacant record. Assumption: no such process runs alongside a
   cluster that the record doesn't name. */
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

/* With Peers, replacing an ended record takes a roll call, or a wait if some addresses remain
   unresponsive. Assumption: no cluster without the witness is running at those addresses. */
#if defined(TAKES_ENDED)
#define replacesEnded ended[record]
#elif defined(SILENT_CLUSTER)
#define replacesEnded (ended[record] && (findsNone || quiet >= 1))
#else
#define replacesEnded (ended[record] && findsNone)
#endif

/* Assumption: no other cluster wins the record between a durable cluster's commit of the flag and
   its first heartbeat. That would take a pause of the durable cluster at exactly that point. */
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

/* A heartbeat doesn't change the ceiling during the grace period. */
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
  :: d_step {
       /* The processes bootstrap, having read a missing or blank record at some earlier time. */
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
#ifdef ENDED_STAYS /* The new cluster has a member without the witness, so it doesn't add it. */
  :: d_step { phase[me] == FREE && replacesEnded && holds == 0 -> phase[me] = GRANTING }
#endif
  :: d_step { /* The leader writes a blank record, which earns it the provisional lease. */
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
  :: d_step {
       /* A new cluster has no holders yet, so it can commit the flag without a blank record. */
       sawBlank[me] || phase[me] == GRACE -> flag[me] = true
     }
  :: d_step { /* The cluster overwrites its own blank record with a heartbeat. */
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
       /* resume.pml checks grants by a durable cluster that resumes without a lease. */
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
  :: d_step { /* A durable cluster reads another cluster's ID, and discards its grants. */
       isDurable && flag[me] && (foreign || blank && owner != me) ->
       durableStays = false;
       assert(durableStays)
     }
  :: d_step { /* The processes die or yield. The holder may never find out. */
       phase[me] != FREE && !isDurable ->
       if
       :: me == 0 && unnamed -> unnamed = false; greatest = 0 /* fences.pml checks these tokens */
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
