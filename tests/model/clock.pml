/* Checks the clock behind fencing tokens. Tokens track the earlier of the wall clock and a steady
   clock, which only adopts a wall-clock step once the step has persisted. A brief forward step
   therefore has no effect, and tokens keep increasing when an in-memory cluster without a witness
   restarts.

   One leader runs at a time. All times are offsets from the true time. */
#include "witness.h"

#define STEP    4 /* the offset of an incorrect clock */
#define LASTING 2 /* ten minutes */

short wall, steady;
byte lasted;  /* ticks for which wall and steady have differed */
bit setLate;  /* the process started with an incorrect clock that hasn't been corrected yet */
byte settling; /* what remains of the ten minutes after a lagging clock was corrected */
short last = -1 - STEP; /* the highest token issued by any cluster */
bit inUse;    /* the current cluster has granted a lock */

#if defined(WALL_ONLY)
#define now wall
#elif defined(STEADY_ONLY)
#define now steady
#else
#define now min(wall, steady)
#endif

#if defined(ACCEPTS_AT_ONCE)
#define accepts true
#elif defined(NEVER_ACCEPTS)
#define accepts false
#else
#define accepts (lasted >= LASTING)
#endif

/* Assumptions: a clock step is reverted within ten minutes, and a leader's clock hasn't been behind
   at any point in the last ten minutes. */
#ifdef STEP_LASTS
#define mayTick true
#else
#define mayTick (wall == 0 || setLate || lasted + 1 < LASTING)
#endif
#ifdef JUST_SET
#define mayLead (!setLate)
#else
#define mayLead (!setLate && settling == 0)
#endif

inline tick() {
  last = max(last - 1, -1 - STEP); down(settling);
  lasted = (wall != steady -> min(lasted + 1, LASTING) : 0);
  if
  :: accepts -> steady = wall; lasted = 0
  :: else
  fi
}

active proctype leader() {
end:
  do
  :: d_step { wall == 0 && steady == 0 -> wall = STEP }
  :: d_step { /* The clock is corrected. */
       wall != 0 -> settling = (wall < 0 -> LASTING : 0); wall = 0; lasted = 0; setLate = false
     }
  :: atomic {
       mayLead ->
       goal(wall == STEP, "reached: a grant while the clock is ahead\n");
       goal(!inUse && last == -1, "reached: a grant right after a restart\n");
       require(fencesRise, inUse || now > last);
       last = max(last, now); inUse = true
     }
  :: atomic { /* The in-memory cluster restarts and waits out its grace period. */
       mayTick ->
       tick();
       if :: wall = 0 :: wall = STEP :: wall = -STEP fi;
       steady = wall; setLate = (wall != 0); lasted = 0; settling = 0; inUse = false
     }
  :: d_step { mayTick -> tick() }
  od
}
