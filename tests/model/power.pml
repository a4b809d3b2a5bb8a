/* Checks that the record has no authority over a cluster that hasn't committed the witness flag.

   The model follows one member of a cluster that is running and granting locks. Initially the
   record names another cluster. That cluster belongs either to the same service, in which case
   gossip may reveal it, or to a different service with the same Group, which gossip never reveals.
   If it stops, the member's cluster adds the witness, and may itself be replaced later.

   Search bounds: one member. */
#include "witness.h"

#define OWN   0
#define OTHER 1

bit sameService, otherRuns = true;
bit flag, knowsFlag; /* the cluster committed the witness flag; the member knows that it did */
bit replaced;        /* the member's cluster was later replaced by a takeover */
bit hasLeader = true;

bit reading;
bit flagBefore;      /* knowsFlag at the start of the read */
bit showsOther, showsBeat;
bit beaten;          /* the other cluster has written a heartbeat since the last read */

/* clusterStays: A member only abandons its cluster if the cluster was replaced, or if the member
     has no leader and finds another cluster of the same service. */
bit clusterStays = true;

#if defined(YIELDS_WITHOUT_FLAG)
#define isBound true
#elif defined(FLAG_AFTER_READ)
#define isBound knowsFlag
#else
#define isBound flagBefore
#endif

#ifdef YIELDS_WITHOUT_GOSSIP
#define gossipShowsOther true
#else
#define gossipShowsOther sameService
#endif

#ifdef FOLLOWER_YIELDS
#define mayYield true
#else
#define mayYield (!hasLeader)
#endif

#ifdef TAKES_OTHER_RECORD
#define mayTakeOver (cluster[record] != BLANK)
#else
#define mayTakeOver (cluster[record] == OWN)
#endif

active proctype member() {
  atomic {
    cluster[record] = OTHER;
    if :: sameService = true :: skip fi
  };
end:
  do
  :: d_step { cluster[record] == OTHER && otherRuns -> beaten = true }
  :: otherRuns = false
  :: d_step { cluster[record] == OTHER && !otherRuns && !flag -> cluster[record] = BLANK }
  :: d_step { cluster[record] == BLANK -> flag = true }
  :: d_step { cluster[record] == BLANK && flag -> cluster[record] = OWN }
  :: d_step { cluster[record] == OWN -> cluster[record] = OTHER; replaced = true }
  :: knowsFlag = flag
  :: hasLeader = !hasLeader
  :: d_step {
       !reading ->
       reading = true; flagBefore = knowsFlag;
       showsOther = (cluster[record] == OTHER); showsBeat = beaten; beaten = false
     }
  :: atomic { /* The reply arrives. */
       reading ->
       if
       :: showsOther && mayYield && (isBound || showsBeat && gossipShowsOther) ->
          goal(replaced, "reached: a member of a replaced cluster yields\n");
          goal(!flag, "reached: a member without a leader yields to a foreign cluster\n");
          require(clusterStays, replaced || sameService && !hasLeader)
       :: else
       fi;
       reading = false; flagBefore = false; showsOther = false; showsBeat = false
     }
  :: atomic { /* The member takes over. Its old cluster only stops granting if it has the flag. */
       !hasLeader && mayTakeOver && !otherRuns -> require(oneHolder, flag)
     }
  od
}
