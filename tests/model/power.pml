/* The record has no power over a cluster that has not committed the witness.

   A cluster runs and grants, and the model follows one of its members. At first the record names
   another cluster. That is one of the same service, which gossip may show, or the cluster of
   another service with the same Group, which gossip never shows. If it stops, the own cluster adds
   the witness, and may be replaced later.

   The search is bounded: one member. */
#include "witness.h"

#define OWN   0
#define OTHER 1

bit sameService, otherRuns = true;
bit flag, knowsFlag; /* the cluster has committed the witness, and the member has learned that */
bit replaced;        /* a takeover has followed */
bit hasLeader = true;

bit reading;
bit flagBefore;      /* knowsFlag at the start of the read */
bit showsOther, showsBeat;
bit beaten;          /* the other cluster has beaten since the last read */

/* A member gives up its cluster only if that is replaced, or if it has no leader and finds
   a foreign cluster of its service. */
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
  :: atomic { /* The member takes over. Only a cluster with the flag stops granting for that. */
       !hasLeader && mayTakeOver && !otherRuns -> require(oneHolder, flag)
     }
  od
}
