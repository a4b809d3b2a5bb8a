/* Checks the lease that a witness heartbeat earns: a cluster stops granting before its successor
   starts. This must hold no matter how long each call takes, and even while a rolling update
   increases WitnessTimeout and changes SessionTTL.

   The model follows one voter, which may be the leader at any time and may keep sending heartbeats
   after it is deposed. The record can also change at any time, through another voter's heartbeat or
   a swap that is applied after its call failed.

   Search bounds: one voter in detail, plus arbitrary heartbeats from the others; one takeover; two
   fencing tokens. */
#include "candidate.h"

#define CEILING  2 /* caps the old cluster's tokens */
#define PATIENCE 1 /* how long the loop waits for a call; the call keeps running afterward */

#define IDLE     0
#define SWAPPING 1
#define SWAPPED  2 /* the witness applied the swap, and the reply is in flight */

byte own;       /* the voter's WitnessTimeout */
byte call, age; /* the state of its witness call, and the ticks since that call started */
bit current;    /* the record still has the version that the call expects */
byte lease, leaseTTL, leaseCeiling;
byte fence;     /* the old cluster's last token */

inline written() { current = false; beaten() }

/* beat updates r to the next heartbeat, written by a leader with an arbitrary SessionTTL and
   clock. */
inline beat(r) {
  if
  :: skip
  :: ttl[r] = LONG
  :: ceiling[r] < CEILING -> ceiling[r]++
#ifdef TTL_FALLS
  :: ttl[r] = SHORT
#endif
#ifdef CEILING_FALLS
  :: ceiling[r] > 0 -> ceiling[r]--
#endif
  fi
}

inline extend(since) {
  lease = max(lease, leaseOf(own) - since);
  leaseTTL = (lease > 0 -> ttl[sent] : 0);
  leaseCeiling = (lease > 0 -> ceiling[sent] : 0)
}

inline hangUp() { call = IDLE; age = 0; current = false; clear(sent) }

init {
  atomic {
    if :: own = SHORT :: own = LONG fi;
    begin()
  };
end:
  do
  :: atomic { /* The voter reads the record. We skip stale reads, whose swap could only fail. */
       call == IDLE && runs ->
       copy(sent, record); beat(sent);
#ifndef KEEPS_TIMEOUT
       wait[sent] = max(wait[sent], own);
#endif
       current = true; call = SWAPPING
     }
  :: d_step {
#ifdef NO_COMPARE
       call == SWAPPING ->
#else
       call == SWAPPING && runs && current ->
#endif
       copy(record, sent); written(); call = SWAPPED
     }
  :: d_step {
       call == SWAPPED && age <= PATIENCE ->
#ifdef FROM_REPLY
       age = 0;
#endif
       extend(age); hangUp()
     }
  :: atomic {
       call == SWAPPED && age > PATIENCE ->
       goal(lease == 0 && leaseOf(own) > age, "reached: a lease from a late acknowledgement\n");
#ifdef LATE_FROM_REPLY
       age = 0;
#endif
       extend(age); hangUp()
     }
  :: d_step { /* The call fails, or its reply is lost. */
       call != IDLE ->
#ifdef FAILURE_RENEWS
       extend(age);
#endif
       hangUp()
     }
#ifdef MARK_RENEWS
  :: d_step { /* The voter rewrites the same heartbeat, adding only a challenge. */
       call == IDLE && runs && own <= wait[record] -> copy(sent, record); extend(0); hangUp()
     }
#endif
  :: atomic { /* The voter is the leader, and serves the holder's request. */
       lease > 0 ->
       goal(fence == CEILING && leaseTTL == LONG, "reached: the last fence, and a long renewal\n");
#ifdef ANY_TTL
       grantFor(OLD, LONG);
#else
       grantFor(OLD, leaseTTL);
#endif
       if
#ifdef NO_CEILING
       :: fence < CEILING -> deliver(fence)
#else
       :: fence < leaseCeiling -> deliver(fence)
#endif
       :: skip
       fi
     }
  :: atomic { /* Another voter writes a heartbeat, or a delayed swap is applied. */
       runs ->
       if :: wait[record] = LONG :: skip fi;
       beat(record); written()
     }
  :: d_step {
       tickCandidate(); down(lease);
       if
       :: lease == 0 -> leaseTTL = 0; leaseCeiling = 0
       :: else
       fi;
       age = (call != IDLE -> min(age + 1, leaseOf(LONG)) : 0)
     }
  od
}
