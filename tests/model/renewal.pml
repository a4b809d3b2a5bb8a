/* Checks decreases of the record's SessionTTL. The leader only lowers it once no outstanding lease
   permits a longer session renewal.

   The cluster has just taken over from one that used the long SessionTTL, and its own SessionTTL
   may change at any time. Only server 1's heartbeats are modeled in detail. All servers may die at
   any time, in which case a takeover follows immediately. WitnessTimeout and SessionTTL share the
   timer that delays a decrease, and lowering.pml checks that timer's rules.

   Search bounds: two servers; a constant witness timeout W; SessionTTL is one or four ticks. */
#include "witness.h"

#define OLD 0

#define W     2
#define SHORT 1
#define LONG  4

#define IDLE      0
#define READ      1
#define COMMITTED 2
#define SWAPPING  3

byte need = SHORT; /* the longest that any of the cluster's sessions may remain valid */
byte grace = LONG;
bit leader;
byte lease[2], leaseTTL[2];

byte call, choice; /* the state of server 1's heartbeat, and the value of need that it captured */
bit isDue;         /* the timer had reached W when that heartbeat started */
bit settled;       /* a short heartbeat was acknowledged this term, and no long one started since */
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
  :: d_step { /* Server 0 writes a heartbeat, which makes server 1's swap fail. */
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
  :: d_step { require(oneHolder, holds <= ttl[record]) } /* Check the next grace period. */
  od
}
