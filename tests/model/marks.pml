/* Marks and the platform's report: a survivor gives up its cluster, and a takeover needs no wait.

   The record is complete, and names three voters; names.pml has changes of the configuration. One
   process asks about them, one at a time. It is server 0 until that has stopped. A tick is the beat
   interval, and also SessionTTL. A beat is one step, and all servers share its lease.

   With the switch WRONG, the platform may say of any server that it has ended. These limit the harm:
     ANSWERS    each server that runs answers the inquiry
     BEATS      a cluster with a majority beats within less than two intervals
     CORRECTED  the reports are wrong only in inquiries on which nobody acts
   With FENCES, only the fences are checked. NO_SURVIVOR and NO_TAKEOVER each leave out one of the
   two decisions, so that a mutant shows the harm of the other.

   The search is bounded: three voters; one asker; one takeover; W is three beats.

   If none of the three limits applies, a survivor may give up a cluster that has a majority, and
   a candidate may cause two holders while the old lease and its renewals last. Even then, the
   old cluster's fences stay below the new ones.

   The library differs from this model:
   - Only voters count towards a survivor's majority, and a beat may have followed its read. Here
     all servers vote, and a survivor decides on the present record. */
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

byte running = ALL; /* the servers whose Raft runs */
byte open = ALL;    /* those of them that have not closed their lease */
byte lease, leaseCeiling;
byte marks[2];
bit marking;        /* the swap of a mark is under way */

byte quiet;   /* the time since the last beat; the asker may have read the record ever since */
byte excused; /* the servers for which the inquiry has a proof or a report */
bit replaced;
byte grace;

byte written; /* for a property: all marks that the witness has acknowledged */
/* marksAddUp: No mark erases another one.
   majorityStays: A survivor does not give up a cluster in which a majority of the voters runs
   and is not leaving.
   fencesStayBelow: All fences of a replaced cluster are below those of its successor, also while
   both grant. */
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

/* A mark whose read and swap have nothing in between. It makes a swap under way fail. */
inline mark(i) {
  storeMarks(marks[record] | only(i));
#ifndef NO_COMPARE
  hangUp()
#endif
}

proctype server(byte i) {
end:
  do
  :: d_step { open = open & ~only(i) } /* It begins to leave. */
  :: d_step { stop(i) }                /* It dies, or gives up its server ID. */
  :: d_step { !replaced && knowsGone(i) -> mark(i) } /* It writes that, or its successor does. */
  :: d_step { /* The same, with a slow swap. */
       !replaced && knowsGone(i) && i == 2 -> marks[sent] = marks[record] | only(i); marking = true
     }
#ifdef LEASE_REOPENS /* A late acknowledgement or a passed lease arrives. */
  :: d_step { has(running, i) -> open = open | only(i) }
#endif
#ifdef STORES_REPORT
  :: d_step { !replaced && has(excused, i) -> mark(i) }
#endif
  :: d_step { /* It rejoins. A beat names its new ID in place of the old one. */
       !replaced && leads && !has(running, i) ->
#ifndef REJOINS_UNNAMED
       beat();
#ifndef INHERITS_MARK
       marks[record] = marks[record] & ~only(i); written = written & ~only(i);
#endif
#endif
       running = running | only(i); open = open | only(i)
     }
  :: d_step { /* The inquiry gets the kernel's proof, or a report. */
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
  :: excused = 0 /* A new inquiry begins. */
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
  :: atomic { /* The first fence of the new cluster is above the record's ceiling. */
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
