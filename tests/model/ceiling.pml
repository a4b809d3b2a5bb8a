/* A crash loop does not drive the fences ahead of the clock. Each takeover raises them to the
   ceiling, and a proof of death lets the next one follow after only a grace period.

   Fences and the ceiling are distances from the clock.

   The search is bounded: W is three SessionTTL; the beat interval is at most one. */
#include "witness.h"

#define W 6

byte fence, grace;
/* fencesStayNear: After any number of takeovers, the fences are at most W ahead of the clock. */
bit fencesStayNear = true;

#ifdef STACKS_MARGIN
#define wanted (fence + W)
#else
#define wanted max(W, fence + TTL)
#endif

active proctype clusters() {
end:
  do
  :: d_step { grace == 0 -> ceiling[record] = max(ceiling[record], wanted) } /* A beat. */
  :: d_step { grace = TTL + 1 } /* A takeover. The last unit stands for the raise that is due. */
  :: atomic {
       grace == 1 ->
       fence = ceiling[record]; ceiling[record] = max(ceiling[record], wanted); grace = 0;
       goal(fence == W - TTL, "reached: a takeover right after a beat\n");
       require(fencesStayNear, fence <= W)
     }
  :: d_step { down(fence); down(ceiling[record]); grace = (grace > 1 -> grace - 1 : grace) }
  od
}
