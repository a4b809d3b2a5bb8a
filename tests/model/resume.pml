/* The last part of rule 4: a durable cluster that resumes has no holder at the same time as a
   cluster that started while it was stopped.

   The durable cluster has three voters, which stop and return with their logs. Clusters in memory
   come and go at other addresses, by rules 1 and 2. rollcall.pml checks those against each other,
   so one at a time is enough here.

   The search is bounded: three durable voters; one other cluster at a time.

   The library differs from this model:
   - Only a leader that has met a cluster knows its HeldFor after it has ended. Here every leader
     does. The conditions exclude the other case.
   - A new leader skips its dials if its session was renewed within half a SessionTTL, which is
     too short for another cluster's grace period. */
#include "common.h"

#define DURABLE 0
#define MEMORY  1

#define NONE     0 /* the durable cluster has no majority; no cluster in memory exists */
#define CALLING  1
#define BLOCKED  2
#define GRACE    3
#define GRANTING 4

byte phase[2], grace[2];
byte running;   /* the durable voters that run */
byte restarted; /* those of them that have had no leader since their start */
byte asked, missing; /* the roll call of the cluster in memory */
byte heldFor;   /* the HeldFor that the members of a cluster in memory report after its end */

/* found says whether an answer makes the durable leader wait. */
#if defined(NO_DIAL)
#define found false
#elif defined(ONLY_IN_USE)
#define found (holds > 0 && grantor != DURABLE)
#elif defined(END_CLEARS_HELD_FOR)
#define found (phase[MEMORY] != NONE)
#else
#define found (phase[MEMORY] != NONE || heldFor > 0)
#endif

/* The condition that no other cluster has stopped, with all its voters, within SessionTTL. */
#ifdef RESUME_AT_ONCE
#define settled true
#else
#define settled (grantor != EARLIER || holds <= heldFor)
#endif

/* The condition that no voter of a running cluster returns where a roll call has just been. */
#ifdef VOTES_MOVE
#define passed(i) false
#else
#define passed(i) (has(asked, i) && phase[DURABLE] != NONE)
#endif

inline enter(c, next) {
  phase[c] = next;
  grace[c] = (next == GRACE -> TTL : 0);
  asked = (c == MEMORY -> 0 : asked);
  missing = (c == MEMORY -> 0 : missing)
}

inline vanish() {
  enter(MEMORY, NONE);
  grantor = (grantor == MEMORY -> EARLIER : grantor)
}

active [3] proctype voter() {
end:
  do
  :: d_step {
       !has(running, _pid) && !passed(_pid) ->
       running = running | only(_pid);
       restarted = restarted | only(_pid)
     }
  :: atomic {
       has(running, _pid) ->
       running = running & ~only(_pid);
       if
       :: size(running) < 2 -> enter(DURABLE, NONE)
       :: else
       fi
     }
  :: atomic { /* The roll call gets its result for this address. */
       phase[MEMORY] == CALLING && !has(asked, _pid) ->
       if
       :: !has(running, _pid) -> asked = asked | only(_pid)
       :: missing == 0 -> asked = asked | only(_pid); missing++
       :: has(running, _pid) || missing > 0 -> enter(MEMORY, CALLING)
       fi
     }
  od
}

active proctype durable() {
end:
  do
  :: atomic { /* An election. A leader forgets how long its predecessor has waited. */
       size(running) >= 2 ->
       if
       :: enter(DURABLE, CALLING)
#ifdef DIAL_ONLY_AT_START
       :: phase[DURABLE] == NONE && running & ~restarted -> enter(DURABLE, GRANTING)
#endif
       fi
     }
  :: atomic { /* The leader dials all listed addresses. */
       phase[DURABLE] == CALLING && settled ->
       if
       :: found -> enter(DURABLE, BLOCKED)
       :: !found -> enter(DURABLE, GRANTING)
#ifdef UNREACHABLE
       :: enter(DURABLE, GRANTING)
#endif
       fi
     }
  :: d_step {
       phase[DURABLE] == BLOCKED && phase[MEMORY] == NONE ->
#ifdef NO_GRACE
       enter(DURABLE, GRANTING)
#else
       enter(DURABLE, GRACE)
#endif
     }
  :: atomic {
       phase[DURABLE] >= GRACE && grace[DURABLE] == 0 ->
       if
       :: grantor == EARLIER -> printf("reached: the durable cluster grants after another one\n")
       :: else
       fi;
       grant(DURABLE);
       enter(DURABLE, GRANTING);
       restarted = 0
     }
  od
}

active proctype memory() {
end:
  do
  :: d_step { phase[MEMORY] == NONE -> enter(MEMORY, CALLING) }
  :: d_step { phase[MEMORY] == CALLING && asked == 7 -> enter(MEMORY, GRACE) }
  :: atomic {
       phase[MEMORY] >= GRACE && grace[MEMORY] == 0 ->
       if
       :: grantor == DURABLE ->
          printf("reached: a cluster in memory grants after the durable one\n")
       :: else
       fi;
       grant(MEMORY);
       phase[MEMORY] = GRANTING
     }
  :: d_step { /* The cluster yields, by rule 4. Its holder may be cut off, and hear nothing. */
       phase[MEMORY] != NONE && phase[DURABLE] != NONE -> vanish(); heldFor = TTL
     }
  :: d_step { /* The processes are killed, except the holder. */
       phase[MEMORY] != NONE || heldFor > 0 -> vanish(); heldFor = 0
     }
  :: d_step { down(grace[DURABLE]); down(grace[MEMORY]); down(holds); down(heldFor) }
  od
}
