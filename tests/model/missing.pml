/* Checks a record that is deleted while its cluster is running. A process without Peers then finds
   no record, just as at a first start. It writes a dated notice, and starts a cluster without a
   grace period once the notice has stayed for W + TTL.

   A leader with a lease may replace a missing record or a notice at any time, or never, as if it
   had lost the witness. One without a lease first waits for W + TTL too. The new process may
   restart at any time, and then relies on the notice's date.

   Search bounds: one old cluster; one new process at a time; one deletion of the old cluster's
   record, and any number of the new one's.

   Differences from the library:
   - A restarted process also waits for one heartbeat, which only delays the new cluster.
   - A process that has seen the record in use takes over as in takeover.pml instead. */
#include "witness.h"

#define OLD    0
#define NEW    1
#define NOTICE 4

#define W 2

#ifdef LONGER_TIMEOUT
#define OLD_W (W + 1)
#else
#define OLD_W W
#endif

#if defined(NO_WAIT_FOR_LEASE)
#define WAIT TTL
#elif defined(NO_WAIT_FOR_LOCKS)
#define WAIT W
#else
#define WAIT (W + TTL)
#endif

#ifdef FAST_WALL_CLOCK
#define SKEW 1
#else
#define SKEW 0
#endif

byte lease;    /* the old cluster's */
byte newLease; /* the new cluster's */
bit stopped;   /* its processes have stopped for good */
bit deleted;
byte age;      /* ticks since the record was deleted or the notice was written */
bit watching;  /* the new process has written or read the current notice */
byte waited;   /* how much of the wait that process considers to be over */
bit restarted; /* it found the notice at its first read */

#define missing (cluster[record] == BLANK)

#ifdef REPLACED_LEADER
#define mayRecreate true
#else
#define mayRecreate (lease > 0 || age >= W + TTL)
#endif

#ifdef MISTAKEN_REFORM
#define mayReform true
#else
#define mayReform stopped
#endif

/* Every swap changes the version, so the new process can no longer replace its notice. */
inline write(c) { cluster[record] = c; age = 0; watching = false; waited = 0; restarted = false }

init {
  cluster[record] = OLD;
end:
  do
  :: atomic {
       !stopped && (cluster[record] == OLD || cluster[record] != NEW && mayRecreate) ->
       goal(missing && grantor == NEW, "reached: a replaced leader recreates the record\n");
       goal(cluster[record] == NOTICE, "reached: a leader replaces a notice\n");
       write(OLD); lease = leaseOf(OLD_W)
     }
  :: d_step { !stopped && lease > 0 -> grantFor(OLD, TTL) }
  :: d_step { !stopped -> stopped = true; lease = 0; holds = (grantor == OLD -> 0 : holds) }
  :: d_step { !deleted && cluster[record] == OLD -> deleted = true; write(BLANK) }
  :: d_step { cluster[record] == NEW -> write(BLANK) }
  :: d_step { cluster[record] == NEW || cluster[record] != OLD && newLease > 0 -> write(NEW); newLease = leaseOf(W) }
#ifdef NO_NOTICE
  :: d_step { missing -> write(NEW) }
#else
  :: d_step { missing -> write(NOTICE); watching = true }
#endif
  :: d_step { cluster[record] == NOTICE -> watching = true; restarted = true; waited = min(age + SKEW, WAIT) }
  :: atomic {
       watching && waited >= WAIT ->
       goal(restarted && grantor == OLD, "reached: a cluster after a restart\n");
       write(NEW)
     }
  :: atomic {
       watching && mayReform ->
       goal(waited == 0, "reached: a reform ends the wait\n");
       write(NEW)
     }
  :: atomic {
       newLease > 0 ->
       goal(grantor == OLD && !stopped, "reached: a grant after a deletion\n");
       grantFor(NEW, TTL)
     }
  :: d_step {
       down(holds); down(lease); down(newLease);
       age = (missing || cluster[record] == NOTICE -> min(age + 1, W + TTL) : 0);
       waited = (watching -> min(waited + 1, WAIT) : 0)
     }
  od
}
