/* Checks that a crash loop doesn't push fencing tokens ever further ahead of the clock. The risk is
   that each takeover advances tokens to the ceiling, and with proof of death the next takeover can
   follow after just one grace period.

   Tokens and the ceiling are stored as offsets from the clock.

   Search bounds: the witness timeout W is three SessionTTLs; the heartbeat interval is at most one
   SessionTTL. */
#include "witness.h"

#define W 6

byte fence, grace;
/* fencesStayNear: After any number of takeovers, tokens are at most W ahead of the clock. */
bit fencesStayNear = true;

#ifdef STACKS_MARGIN
#define wanted (fence + W)
#else
#define wanted max(W, fence + TTL)
#endif

active proctype clusters() {
end:
  do
  :: d_step { grace == 0 -> ceiling[record] = max(ceiling[record], wanted) } /* Heartbeat. */
  :: d_step { grace = TTL + 1 } /* Takeover. The extra 1 means tokens have yet to advance. */
  :: atomic {
       grace == 1 ->
       fence = ceiling[record]; ceiling[record] = max(ceiling[record], wanted); grace = 0;
       goal(fence == W - TTL, "reached: a takeover right after a beat\n");
       require(fencesStayNear, fence <= W)
     }
  :: d_step { down(fence); down(ceiling[record]); grace = (grace > 1 -> grace - 1 : grace) }
  od
}
