/* Checks the last part of rule 4: a durable cluster that resumes never has a holder at the same
   time as a cluster that started while it was down.

   The durable cluster has three voters, which stop and restart with their logs intact. In-memory
   clusters come and go at other addresses, following rules 1 and 2. rollcall.pml checks those
   against each other, so one at a time is enough here.

   Search bounds: three durable voters; one other cluster at a time.

   Differences from the library:
   - In the library, a leader only knows a terminated cluster's HeldFor if it had contact with that
     cluster. Here every leader does. The assumptions rule out the other case.
   - In the library, a new leader skips its probes if its session was renewed within the last half
     SessionTTL, which is too short for another cluster's grace period to have elapsed. */
#include "common.h"

#define DURABLE 0
#define MEMORY  1

#define NONE     0 /* the durable cluster has no quorum, or no in-memory cluster exists */
#define CALLING  1
#define BLOCKED  2
#define GRACE    3
#define GRANTING 4

byte phase[2], grace[2];
byte running;   /* the durable voters that are running */
byte restarted; /* the subset that hasn't had a leader since it started */
byte asked, missing; /* the state of the in-memory cluster's roll call */
byte heldFor;   /* the HeldFor that former members report after the in-memory cluster terminates */

/* found reports whether any probe response forces the durable leader to wait. */
#if defined(NO_DIAL)
#define found false
#elif defined(ONLY_IN_USE)
#define found (holds > 0 && grantor != DURABLE)
#elif defined(END_CLEARS_HELD_FOR)
#define found (phase[MEMORY] != NONE)
#else
#define found (phase[MEMORY] != NONE || heldFor > 0)
#endif

/* Assumption: no other cluster lost all of its voters within the last SessionTTL. */
#ifdef RESUME_AT_ONCE
#define settled true
#else
#define settled (grantor != EARLIER || holds <= heldFor)
#endif

/* Assumption: no voter of a running cluster restarts at an address that the current roll call has
   already probed. */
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
  :: atomic { /* The roll call probes this address. */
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
  :: atomic { /* An election. The new leader doesn't know how long its predecessor waited. */
       size(running) >= 2 ->
       if
       :: enter(DURABLE, CALLING)
#ifdef DIAL_ONLY_AT_START
       :: phase[DURABLE] == NONE && running & ~restarted -> enter(DURABLE, GRANTING)
#endif
       fi
     }
  :: atomic { /* The leader probes every seed address. */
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
  :: d_step {
       /* The cluster yields under rule 4. Its holder may be partitioned and never find out. */
       phase[MEMORY] != NONE && phase[DURABLE] != NONE -> vanish(); heldFor = TTL
     }
  :: d_step { /* Every process except the holder is killed. */
       phase[MEMORY] != NONE || heldFor > 0 -> vanish(); heldFor = 0
     }
  :: d_step { down(grace[DURABLE]); down(grace[MEMORY]); down(holds); down(heldFor) }
  od
}
