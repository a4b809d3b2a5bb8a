/* A cluster that began without a record adopts the witness: its leader swaps in a blank record,
   commits the flag, and then beats.

   Place 0 may start with a cluster that grants without a witness. Until the record names that
   cluster, only the roll call protects it, and rollcall.pml checks that. All other roll calls may
   be wrong here. WitnessTimeout and SessionTTL are one tick. */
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
bit blanked[2];  /* a leader has swapped in a blank record */
bit flag[2];     /* the cluster has committed that it uses the witness */
byte lease[2], leaseCeiling[2];
bit unnamed;     /* the first cluster runs, and the record has never named it */
bit onDisk;      /* the first cluster runs, and is durable */

bit durableStays = true;

#define me      _pid
#define foreign (record.cluster != me && record.cluster != BLANK)
#define isDurable (me == 0 && onDisk)

/* The roll call finds the first cluster. But a durable one may have stopped, and return later. */
#if defined(WRONG_PEERS) || defined(DURABLE)
#define rollCallPasses true
#else
#define rollCallPasses (!unnamed)
#endif

inline extend() { lease[me] = leaseOf(1); leaseCeiling[me] = record.ceiling }

inline raiseFences() { fence[me] = max(fence[me], record.ceiling) }

/* write swaps a record that names c. During the grace period it leaves the ceiling alone. */
inline write(c) {
  record.cluster = c;
  if
  :: phase[me] > GRACE ->
     record.ceiling = max(record.ceiling, (fence[me] < CEILING -> fence[me] + 1 : CEILING))
  :: else
  fi;
  quiet = 0
}

inline beat() {
  write(me); extend();
  record.durable = isDurable;
  unnamed = (unnamed && me != 0)
}

inline start(time) { phase[me] = GRACE; grace[me] = time }

active [2] proctype place() {
  atomic {
    if
    :: me == 0 && record.wait == 0 ->
       phase[0] = GRANTING; unnamed = true;
#ifdef DURABLE
       onDisk = true;
#endif
#ifdef OLD_RECORD
       record.cluster = EARLIER; record.ended = true;
#endif
    :: me == 0 || record.wait > 0
    fi;
    record.wait = 1
  };
end:
  do
  :: d_step { /* The processes have read, some time ago, a blank record or none. */
       phase[me] == FREE && rollCallPasses -> start(1)
     }
  :: d_step { /* A takeover. Its founder commits the flag before any other process joins. */
       phase[me] == FREE && foreign && quiet >= 1 && !record.durable ->
       start(1); write(me);
#ifndef FOUNDS_WITHOUT_FLAG
       flag[me] = true
#endif
     }
  :: d_step {
#ifdef FOUNDS_ON_BLANK
       phase[me] == FREE && record.cluster == BLANK && blanked[1 - me] ->
#else
       phase[me] == FREE && record.ended ->
#endif
       start(0); write(me); record.ended = false; flag[me] = true
     }
  :: d_step { /* The blank record gives the provisional lease. */
       phase[me] != FREE && (!record.durable || isDurable) &&
#ifndef BLANKS_WITH_FLAG
       !flag[me] &&
#endif
#ifdef BLANKS_EARLY
       (record.cluster == BLANK || foreign && quiet >= 1) ->
#else
       (record.cluster == BLANK || foreign && quiet >= 2) ->
#endif
       raiseFences(); write(BLANK); extend();
#ifndef BLANK_NOT_DURABLE
       record.durable = isDurable;
#endif
       blanked[me] = true
     }
#ifdef BLANKS_OWN
  :: d_step { phase[me] == GRACE && record.cluster == me -> write(BLANK) }
#endif
#ifdef LEASE_FROM_NOW
  :: d_step { blanked[me] -> lease[me] = leaseOf(1); blanked[me] = false }
#endif
  :: d_step { blanked[me] && !flag[me] -> flag[me] = true }
  :: d_step { /* The cluster wins a blank record, which any cluster may have written. */
#ifdef BEATS_WITHOUT_FLAG
       blanked[me] &&
#else
       flag[me] &&
#endif
       record.cluster == BLANK && (!record.durable || isDurable) ->
#ifndef NO_RAISE
       raiseFences();
#endif
       beat()
     }
  :: d_step { phase[me] != FREE && record.cluster == me -> beat() }
  :: d_step {
#ifdef OPENS_ON_BLANK
       phase[me] == GRACE && grace[me] == 0 && flag[me] && lease[me] > 0 ->
       phase[me] = OPENING; raiseFences()
#else
       phase[me] == GRACE && grace[me] == 0 && record.cluster == me ->
       phase[me] = OPENING; raiseFences(); beat()
#endif
     }
  :: d_step { phase[me] == OPENING -> phase[me] = GRANTING }
  :: atomic {
       /* resume.pml checks the grants of a durable cluster that returns without a lease. */
       phase[me] == GRANTING && (!flag[me] || lease[me] > 0) && !(isDurable && unnamed) ->
#ifdef DURABLE
       goal(isDurable && phase[1] == GRANTING,
            "reached: the durable cluster wins the record from a cluster that has opened\n");
#else
       goal(unnamed && flag[me], "reached: a grant under the provisional lease\n");
       goal(phase[1 - me] == GRANTING && blanked[1 - me] && !blanked[me],
            "reached: a grant after a takeover from a cluster that has added the witness\n");
       goal(phase[1 - me] == GRACE && flag[1 - me] && blanked[1 - me] && blanked[me],
            "reached: one of two clusters wins the blank record\n");
#endif
       grantFor(me, 1);
       if
       :: fence[me] < (flag[me] -> leaseCeiling[me] : CEILING) -> deliver(fence[me])
       :: skip
       fi
     }
  :: d_step { /* A process that reads the ID of another cluster forgets its own. */
#ifdef DURABLE_YIELDS
       isDurable && foreign ->
#else
       isDurable && foreign && flag[me] ->
#endif
       durableStays = false;
       assert(durableStays)
     }
  :: d_step { /* The processes die, or yield. The holder may hear nothing. */
       phase[me] != FREE && !isDurable ->
       if
       :: me == 0 && unnamed -> unnamed = false; greatest = 0 /* the clocks order these fences */
       :: else
       fi;
       record.cluster = (record.cluster == me -> EARLIER : record.cluster);
       grantor = (grantor == me -> EARLIER : grantor);
       phase[me] = FREE; grace[me] = 0; fence[me] = 0;
       blanked[me] = false; flag[me] = false; lease[me] = 0; leaseCeiling[me] = 0
     }
  :: d_step {
       me == 0 ->
       down(holds); down(grace[0]); down(grace[1]); down(lease[0]); down(lease[1]);
       up(quiet, 2)
     }
  od
}
