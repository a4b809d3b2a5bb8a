/* A leader lowers the record's SessionTTL, once no lease allows a longer renewal.

   The cluster has just taken over from one with the long SessionTTL. Its own may change at any time.
   Server 1 beats in detail. All servers may die at any time, and a takeover then follows at once.
   lowering.pml has the rules of the count that WitnessTimeout and SessionTTL share.

   The search is bounded: two servers; a constant W; SessionTTL is one or four ticks. */
#include "witness.h"

#define OLD 0

#define W     2
#define SHORT 1
#define LONG  4

#define IDLE      0
#define READ      1
#define COMMITTED 2
#define SWAPPING  3

byte need = SHORT; /* the longest time for which a session of the cluster may be valid */
byte grace = LONG;
bit leader;
byte lease[2], leaseTTL[2];

byte call, choice; /* the beat of server 1, and the SessionTTL that it has needed then */
bit isDue;         /* that beat has found the count at W */
bit settled;       /* a short beat of this term is acknowledged, and no long one has begun since */
byte since;

#ifdef AT_ONCE
#define counted true
#else
#define counted (settled && since >= W)
#endif
#ifdef FALLS_IN_GRACE
#define mayFall isDue
#else
#define mayFall (isDue && grace == 0)
#endif

inline take(i, time, terms) {
#ifdef MERGES_ANY
  lease[i] = max(lease[i], time); leaseTTL[i] = max(leaseTTL[i], terms)
#else
  lease[i] = (leaseTTL[i] == terms -> max(lease[i], time) : time); leaseTTL[i] = terms
#endif
}

inline expire(i) { down(lease[i]); leaseTTL[i] = (lease[i] > 0 -> leaseTTL[i] : 0) }
inline hangUp() { call = IDLE; choice = 0; isDue = false; ttl[sent] = 0 }
inline restart() { settled = false; since = 0 }

init {
  d_step { ttl[record] = LONG; holds = LONG; grantor = EARLIER };
  do
  :: need = LONG
#ifdef NEED_FALLS_EARLY
  :: need = SHORT
#else
  :: d_step { grantor != OLD || holds <= SHORT -> need = SHORT }
#endif
  :: leader = 0
  :: d_step { call == IDLE -> leader = 1; restart() }
  :: d_step { /* Server 0 beats, so the swap of server 1 fails. */
       leader == 0 -> ttl[record] = max(ttl[record], need); take(0, W, need); hangUp()
     }
  :: d_step { lease[0] > 0 -> take(1, lease[0], leaseTTL[0]) }
  :: d_step { lease[1] > 0 -> take(0, lease[1], leaseTTL[1]) }
  :: d_step { call == IDLE -> isDue = counted; call = READ }
  :: d_step {
       call == READ && leader == 1 ->
       choice = need; call = COMMITTED;
       if :: choice == LONG -> restart() :: else fi
     }
  :: d_step {
       call == COMMITTED ->
#ifdef COUNTS_AFTER_COMMIT
       isDue = counted;
#endif
       ttl[sent] = (mayFall -> choice : max(ttl[record], choice)); call = SWAPPING
     }
  :: atomic {
       call == SWAPPING ->
       goal(ttl[sent] < ttl[record] && grantor == OLD, "reached: a lower time for sessions\n");
       ttl[record] = ttl[sent];
       if
#ifdef LEASE_OF_RECORD
       :: take(1, W, ttl[record]);
#else
       :: take(1, W, choice);
#endif
          settled = (choice == SHORT)
       :: skip /* The reply is lost. */
       fi;
       hangUp()
     }
  :: d_step { hangUp() }
  :: d_step { grace == 0 && leaseTTL[leader] >= need -> grantFor(OLD, need) }
  :: d_step {
       down(holds); down(grace); expire(0); expire(1); since = (settled -> min(since + 1, W) : 0)
     }
  :: d_step { require(oneHolder, holds <= ttl[record]) } /* The next grace period would suffice. */
  od
}
