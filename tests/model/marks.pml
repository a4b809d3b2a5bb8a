/* Checks the two decisions that rely on tombstones ("marks" in the code below) and the platform's
   termination reports: a survivor abandons its cluster, and a candidate takes over without waiting
   for the witness timeout.

   The record is complete and names three voters; names.pml covers configuration changes. A single
   process probes them, one at a time. That process is server 0 until server 0 stops. A tick is both
   the heartbeat interval and SessionTTL. A heartbeat is a single step, and all servers share its
   lease.

   With WRONG, the platform may report any server as terminated. Three switches limit the damage:
   - ANSWERS: every running server responds to the pre-takeover probe.
   - BEATS: a cluster with a quorum writes heartbeats less than two intervals apart.
   - CORRECTED: reports are only wrong during probes that nobody acts on.

   With FENCES, only fencing tokens are checked. NO_SURVIVOR and NO_TAKEOVER each remove one of the
   two decisions, so that a case can show the damage done by the other.

   Search bounds: three voters; one prober; one takeover; the witness timeout W is three heartbeat
   intervals.

   If none of the three limits applies, a survivor may abandon a cluster that still has a quorum,
   and a takeover may result in two holders until the old lease and the sessions it renewed expire.
   Even then, the old cluster's tokens stay below the new cluster's.

   Differences from the library:
   - In the library, a survivor only counts voters toward the majority, and a heartbeat may have
     been written since it read the record. Here every server is a voter, and a survivor decides
     based on the current record. */
#include "witness.h"

#define OLD 0
#define NEW 1
#define ALL 7
#define W   3

#ifdef FENCES
#define CEILING 1
#else
#define CEILING 0
#endif

byte running = ALL; /* the servers that are running Raft */
byte open = ALL;    /* the subset that hasn't closed its lease */
byte lease, leaseCeiling;
byte marks[2];
bit marking;        /* a swap that adds a tombstone is in flight */

byte quiet;   /* ticks since the last heartbeat; the prober may have been watching throughout */
byte excused; /* the servers for which the probe has proof of death or a termination report */
bit replaced;
byte grace;

byte written; /* every tombstone that the witness acknowledged; only used by a property */
/* marksAddUp: Writing a tombstone never erases another one.
   majorityStays: A survivor never abandons a cluster in which a majority of voters is running and
     not leaving.
   fencesStayBelow: All of a replaced cluster's tokens are lower than its successor's, even while
     both are granting. */
bit marksAddUp = true, majorityStays = true, fencesStayBelow = true;

#define leads (size(running) >= 2 && open != 0)
#define gone  (marks[record] | excused)

#ifdef MARKS_BEFORE_CLOSE
#define knowsGone(i) true
#else
#define knowsGone(i) !has(open, i)
#endif

#ifdef WRONG
#define saysEnded(i) true
#else
#define saysEnded(i) !has(running, i)
#endif
#if defined(ANSWERS) && !defined(DESPITE_ANSWER)
#define isSilent(i) !has(running, i)
#else
#define isSilent(i) true
#endif
#ifdef ONE_INTERVAL
#define reportCounts(i) (saysEnded(i) && isSilent(i) && quiet >= 1)
#else
#define reportCounts(i) (saysEnded(i) && isSilent(i) && quiet >= 2)
#endif

#ifdef CORRECTED
#define mayAct (!replaced && (excused & running) == 0)
#else
#define mayAct (!replaced)
#endif
#ifdef ONE_LOSS_SUFFICES
#define hasNoMajority (size(gone) >= 1)
#else
#define hasNoMajority (size(gone) >= 2)
#endif
#ifdef MAJORITY_SUFFICES
#define allGone (size(gone) >= 2)
#else
#define allGone (gone == ALL)
#endif
#ifdef BEATS
#define beatIsDue (leads && !replaced && quiet >= 1)
#else
#define beatIsDue false
#endif

inline hangUp() { marking = false; marks[sent] = 0 }

inline stop(i) { running = running & ~only(i); open = open & ~only(i) }

inline beat() {
  ceiling[record] = CEILING; leaseCeiling = CEILING; lease = leaseOf(W);
  quiet = 0; excused = 0; hangUp()
}

inline storeMarks(set) {
  marks[record] = set; written = written | marks[record];
#ifdef MARK_DROPS_CEILING
  ceiling[record] = 0;
#endif
  require(marksAddUp, marks[record] == written)
}

/* mark writes a tombstone with nothing between the read and the swap. Any in-flight swap fails as a
   result. */
inline mark(i) {
  storeMarks(marks[record] | only(i));
#ifndef NO_COMPARE
  hangUp()
#endif
}

proctype server(byte i) {
end:
  do
  :: d_step { open = open & ~only(i) } /* The server starts to leave. */
  :: d_step { stop(i) }                /* It dies or discards its server ID. */
  :: d_step { !replaced && knowsGone(i) -> mark(i) } /* It or its successor writes a tombstone. */
  :: d_step { /* The same, but the swap is slow. */
       !replaced && knowsGone(i) && i == 2 -> marks[sent] = marks[record] | only(i); marking = true
     }
#ifdef LEASE_REOPENS /* A late acknowledgement or a shared lease arrives. */
  :: d_step { has(running, i) -> open = open | only(i) }
#endif
#ifdef STORES_REPORT
  :: d_step { !replaced && has(excused, i) -> mark(i) }
#endif
  :: d_step { /* The server rejoins, and a heartbeat replaces its old ID with the new one. */
       !replaced && leads && !has(running, i) ->
#ifndef REJOINS_UNNAMED
       beat();
#ifndef INHERITS_MARK
       marks[record] = marks[record] & ~only(i); written = written & ~only(i);
#endif
#endif
       running = running | only(i); open = open | only(i)
     }
  :: d_step { /* The probe gets proof of death from the kernel, or a termination report. */
       !replaced && (!has(running, i) || reportCounts(i)) -> excused = excused | only(i)
     }
  od
}

init {
  atomic { run server(0); run server(1); run server(2) };
end:
  do
  :: d_step { !replaced && leads -> beat() }
  :: d_step { marking -> storeMarks(marks[sent]); hangUp() }
  :: excused = 0 /* A new probe starts. */
#if !defined(FENCES) && !defined(NO_SURVIVOR)
  :: atomic {
       mayAct && has(open & ~gone, 0) && hasNoMajority ->
       goal(size(marks[record]) == 1 && quiet < W, "reached: a survivor gives up early\n");
       require(majorityStays, size(open) < 2);
       stop(0)
     }
#endif
#ifndef NO_TAKEOVER
  :: atomic {
       mayAct && (allGone || quiet >= W) ->
       goal(marks[record] == ALL && quiet == 0, "reached: a takeover by marks alone\n");
       goal(size(marks[record]) == 1 && quiet < W, "reached: a mark and an inquiry add up\n");
       replaced = true; grace = 1;
       marks[record] = 0; written = 0; excused = 0; quiet = 0; hangUp()
     }
#endif
#ifdef FENCES
  :: d_step { leads && lease > 0 -> greatest = leaseCeiling }
  :: atomic { /* The new cluster's first token is above the record's ceiling. */
       replaced && grace == 0 ->
       goal(leads && lease > 0, "reached: both clusters grant\n");
       require(fencesStayBelow, greatest <= ceiling[record])
     }
#else
  :: d_step { leads && lease > 0 -> grantFor(OLD, 1) }
  :: d_step { replaced && grace == 0 -> grantFor(NEW, 1) }
#endif
  :: d_step { !beatIsDue -> down(holds); down(lease); down(grace); up(quiet, W) }
  od
}
