/* The lease of a witness: a cluster stops granting before its successor begins, however long each
   call takes, and while a rolling update changes WitnessTimeout and SessionTTL.

   A lease depends only on the calls of its own voter, so the model follows one voter. That voter
   may lead at any time, and may beat although it leads no more. The beats of all other voters, and
   swaps that are applied after their call has failed, can change the record at any time. */
#include "witness.h"

#define OLD 0
#define NEW 1

#define SHORT   1 /* the two values of WitnessTimeout and of SessionTTL */
#define LONG    2
#define CEILING 2 /* bounds the fences of the old cluster */

#define IDLE     0
#define LOADING  1
#define LOADED   2 /* the witness has answered, and the reply is on its way */
#define SWAPPING 3
#define SWAPPED  4

byte call, age;    /* the voter's call, and the time since its start */
bit changed;       /* the reply has another beat than the one before */
bit current;       /* the record has not changed since the last reply that arrived */
bit replyCurrent;  /* nor since the reply that is on its way */
bit any;           /* a reply has arrived */
byte previous;     /* the time since the start of that call */
byte lease, leaseTTL, leaseCeiling;
bit byRead;        /* for a goal: the lease comes from a read */
byte fence;        /* the last fence of the old cluster */

bit unchanged; /* the record is as the candidate has read it */
byte waited;   /* the time since that read, or since the takeover */

inline written() {
  current = false; replyCurrent = false; unchanged = false;
#ifndef WAIT_FROM_REQUEST
  waited = 0
#endif
}

/* beat turns r into the next beat of a leader with any configuration. */
inline beat(r) {
  if
  :: skip
  :: wait[r] = LONG
  :: ttl[r] = LONG
  :: ceiling[r] < CEILING -> ceiling[r]++
#ifdef TIMEOUT_FALLS
  :: wait[r] = SHORT
#endif
#ifdef TTL_FALLS
  :: ttl[r] = SHORT
#endif
#ifdef CEILING_FALLS
  :: ceiling[r] > 0 -> ceiling[r]--
#endif
  fi
}

inline extend(since) {
  lease = max(lease, leaseOf(wait[reply]) - since);
  leaseTTL = (lease > 0 -> ttl[reply] : 0);
  leaseCeiling = (lease > 0 -> ceiling[reply] : 0);
  byRead = (lease > 0 && call == LOADED)
}

inline accept() { any = true; current = replyCurrent; previous = age }

inline hangUp() { call = IDLE; age = 0; changed = false; replyCurrent = false; clear(reply) }

active proctype voter() {
  d_step { cluster[record] = OLD; wait[record] = SHORT; ttl[record] = SHORT };
end:
  do
  :: d_step { call == IDLE -> call = LOADING }
  :: d_step {
       call == LOADING ->
       copy(reply, record); changed = !current; replyCurrent = true; call = LOADED
     }
  :: d_step {
       call == LOADED ->
       if
#if defined(READ_RENEWS)
       :: cluster[reply] == OLD && any -> extend(previous)
#elif defined(FROM_THIS_READ)
       :: cluster[reply] == OLD && any && changed -> extend(age)
#elif defined(ANY_CLUSTER_RENEWS)
       :: any && changed -> extend(previous)
#else
       :: cluster[reply] == OLD && any && changed -> extend(previous)
#endif
       :: else
       fi;
       accept(); hangUp()
     }
  :: atomic { /* With a version that is out of date, a swap could only fail. */
       call == IDLE && current && cluster[record] == OLD ->
       copy(reply, record); beat(reply); call = SWAPPING
     }
  :: d_step {
#ifdef NO_COMPARE
       call == SWAPPING ->
#else
       call == SWAPPING && current ->
#endif
       copy(record, reply); written(); replyCurrent = true; call = SWAPPED
     }
  :: d_step {
       call == SWAPPED ->
#ifdef FROM_REPLY
       extend(0);
#else
       extend(age);
#endif
       accept(); hangUp()
     }
  :: d_step { /* The call fails, or its reply is lost. */
       call != IDLE ->
#ifdef FAILURE_RENEWS
       if
       :: call >= SWAPPING -> extend(age)
       :: else
       fi;
#endif
       hangUp()
     }
  :: atomic { /* The voter leads, and answers the holder. */
       lease > 0 ->
       goal(byRead, "reached: a grant under a lease that comes from a read\n");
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
  :: atomic { cluster[record] == OLD -> beat(record); written() } /* another voter, a late swap */
  :: d_step { /* The candidate reads. */
       cluster[record] == OLD && !unchanged -> unchanged = true
     }
  :: d_step { /* The candidate takes over. Its own configuration has the short times. */
#ifdef OWN_TIMEOUT
       cluster[record] == OLD && unchanged && waited >= SHORT ->
#else
       cluster[record] == OLD && unchanged && waited >= wait[record] ->
#endif
       cluster[record] = NEW; written(); waited = 0
     }
  :: atomic { /* The new cluster grants. */
#ifdef OWN_TTL
       cluster[record] == NEW && waited >= SHORT ->
#else
       cluster[record] == NEW && waited >= ttl[record] ->
#endif
       goal(greatest == CEILING && wait[record] == LONG && ttl[record] == LONG,
            "reached: a grant after a takeover from a cluster whose times have risen\n");
       grantFor(NEW, SHORT);
       fencesRise = (ceiling[record] + 1 > greatest);
       assert(fencesRise)
     }
  :: d_step {
       down(holds); down(lease);
       if
       :: lease == 0 -> leaseTTL = 0; leaseCeiling = 0; byRead = false
       :: else
       fi;
       age = (call != IDLE && age < leaseOf(LONG) -> age + 1 : age);
       up(previous, leaseOf(LONG));
#ifdef WAIT_FROM_REQUEST
       up(waited, LONG)
#else
       waited = ((unchanged || cluster[record] == NEW) && waited < LONG -> waited + 1 : waited)
#endif
     }
  od
}
