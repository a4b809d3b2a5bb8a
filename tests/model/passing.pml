/* The leader passes its lease on, so that an election does not wait for the witness.

   Each of two servers may lead at any time, and may ask the other one. So a lease can also come
   back to the server that has earned it. A beat is one step, because that gives the longest lease
   of all the cases in lease.pml.

   The search is bounded: two servers; one request at a time; one takeover. */
#include "candidate.h"

#define IDLE     0
#define ASKING   1
#define ANSWERED 2 /* the answer is on its way */

#define ANSWER 2 /* the index of the lease in that answer; 0 and 1 are the servers */
byte lease[3], leaseTTL[3], leaseCeiling[3];
byte call, age; /* one request at a time, and the time since its start */
bit asker;
bit beats[2];   /* for a goal: the server has written a beat */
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
  :: d_step { call != IDLE -> hangUp() } /* The request or its answer is lost. */
  :: d_step {
       tickCandidate(); expire(0); expire(1);
       age = (call != IDLE -> min(age + 1, leaseOf(LONG)) : 0)
     }
  od
}
