/* Checks lease sharing. The leader passes its lease to other servers, so that a newly elected
   leader doesn't have to wait for the witness.

   Either of the two servers may be the leader at any time, and may request the other's lease, so a
   lease can come back to the server that earned it. A heartbeat is a single step, because that
   yields the longest lease of any case in lease.pml.

   Search bounds: two servers; one request at a time; one takeover. */
#include "candidate.h"

#define IDLE     0
#define ASKING   1
#define ANSWERED 2 /* the response is in flight */

#define ANSWER 2 /* the index of the lease in that response; 0 and 1 are the servers */
byte lease[3], leaseTTL[3], leaseCeiling[3];
byte call, age; /* the state of the one request, and the ticks since it started */
bit asker;
bit beats[2];   /* the server has written a heartbeat; only used by a goal */
byte fence;

inline take(i, time, terms, most) {
  lease[i] = max(lease[i], time);
  leaseTTL[i] = (lease[i] > 0 -> max(leaseTTL[i], terms) : 0);
  leaseCeiling[i] = (lease[i] > 0 -> max(leaseCeiling[i], most) : 0)
}

inline hangUp() {
  call = IDLE; age = 0; asker = 0;
  lease[ANSWER] = 0; leaseTTL[ANSWER] = 0; leaseCeiling[ANSWER] = 0
}

inline expire(i) { down(lease[i]); take(i, 0, 0, 0) }

proctype server(bit i) {
end:
  do
  :: atomic {
       runs ->
       if :: skip :: ttl[record] = LONG :: ceiling[record] = 1 fi;
       beaten(); beats[i] = true;
       take(i, leaseOf(wait[record]), ttl[record], ceiling[record])
     }
  :: d_step { call == IDLE -> call = ASKING; asker = i }
  :: d_step {
       call == ASKING && asker != i && lease[i] > 0 ->
#ifdef WHOLE_LEASE
       lease[ANSWER] = leaseOf(wait[record]);
#else
       lease[ANSWER] = lease[i];
#endif
#ifdef WITHOUT_TTL
       leaseTTL[ANSWER] = LONG;
#else
       leaseTTL[ANSWER] = leaseTTL[i];
#endif
#ifdef WITHOUT_CEILING
       leaseCeiling[ANSWER] = 1;
#else
       leaseCeiling[ANSWER] = leaseCeiling[i];
#endif
       call = ANSWERED
     }
  :: d_step {
       call == ANSWERED && asker == i ->
#ifdef FROM_ANSWER
       age = 0;
#endif
       take(i, lease[ANSWER] - age, leaseTTL[ANSWER], leaseCeiling[ANSWER]);
       hangUp()
     }
  :: atomic {
       lease[i] > 0 ->
       goal(!beats[i], "reached: a grant by a leader that has never reached the witness\n");
       grantFor(OLD, leaseTTL[i]);
       if
       :: fence < leaseCeiling[i] -> deliver(fence)
       :: skip
       fi
     }
  od
}

init {
  atomic { begin(); wait[record] = LONG; run server(0); run server(1) };
end:
  do
  :: d_step { call != IDLE -> hangUp() } /* The request or its response is lost. */
  :: d_step {
       tickCandidate(); expire(0); expire(1);
       age = (call != IDLE -> min(age + 1, leaseOf(LONG)) : 0)
     }
  od
}
