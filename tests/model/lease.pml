/* The lease that a beat gives: a cluster stops granting before its successor begins, however long
   each call takes, and while a rolling update raises WitnessTimeout and changes SessionTTL.

   The model follows one voter. That voter may lead at any time, and may beat although it leads no
   more. The beats of all other voters, and swaps that are applied after their call has failed, can
   change the record at any time.

   The search is bounded: one voter in detail, and any beats of the others; one takeover; two
   fences. */
#include "candidate.h"

#define CEILING  2 /* bounds the fences of the old cluster */
#define PATIENCE 1 /* the loop waits this long for a call, and the call lives on */

#define IDLE     0
#define SWAPPING 1
#define SWAPPED  2 /* the witness has answered, and the reply is on its way */

byte own;       /* the voter's WitnessTimeout */
byte call, age; /* its call, and the time since the start of that call */
bit current;    /* the record has the version that the call replaces */
byte lease, leaseTTL, leaseCeiling;
byte fence;     /* the last fence of the old cluster */

inline written() { current = false; beaten() }

/* beat turns r into the next beat of a leader with any SessionTTL and any clock. */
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
  :: atomic { /* The voter has read the record. With an older version, a swap could only fail. */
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
  :: d_step { /* The voter writes the same beat again, with a mark: a challenge. */
       call == IDLE && runs && own <= wait[record] -> copy(sent, record); extend(0); hangUp()
     }
#endif
  :: atomic { /* The voter leads, and answers the holder. */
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
  :: atomic { /* Another voter beats, or a late swap arrives. */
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
