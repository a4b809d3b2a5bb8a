/* Checks decreases of the record's WitnessTimeout. The leader chooses a timeout for each heartbeat,
   but only lowers the recorded one after all longer leases have expired.

   Server 0 always chooses the long timeout, and server 1 may choose either. Servers share leases,
   so a single counter tracks the longest one. A swap earns its full lease at the moment it is
   applied, which is the longest lease of any case in lease.pml.

   Search bounds: two servers; one takeover. */
#include "candidate.h"

#define own(i) (i == 0 -> LONG : choice)

#define IDLE      0
#define READ      1
#define COMMITTED 2
#define SWAPPING  3

bit leader;
byte lease;
byte call[2];   /* the state of each server's heartbeat */
bit current[2]; /* the record still has the version that the server read */
byte stored[2]; /* the timeout that the server read, and later the one it is writing */

/* A "run" is a series of heartbeats with the short timeout, all in one term. Server 1 keeps its run
   until it is next elected, because it may not know that it was deposed. */
byte choice = SHORT;
bit ofRun;    /* server 1's swap started during this run */
bit replying; /* such a swap's acknowledgement is in flight; later heartbeats may overtake it */
bit settled;  /* at least one such acknowledgement has arrived */
byte since;   /* ticks since the first one arrived */

#ifdef AT_ONCE
#define longerLeasesEnded true
#else
#define longerLeasesEnded (settled && since >= stored[1])
#endif

#ifdef LEASE_OF_RECORD
#define leaseFor(i) leaseOf(stored[i])
#else
#define leaseFor(i) leaseOf(own(i))
#endif

inline hangUp(i) {
  call[i] = IDLE; current[i] = false; stored[i] = 0;
  ofRun = (ofRun && i != 1)
}

inline chooseLong() {
  choice = LONG;
#ifndef EARLIER_REPLY_COUNTS
  replying = false;
#endif
#ifndef COUNT_OUTLASTS_CHOICE
  settled = false; since = 0
#endif
}

proctype server(bit i) {
end:
  do
  :: d_step { /* An election. A heartbeat that wasn't sent during its term is dropped. */
       leader != i ->
       leader = i;
       if
       :: call[i] < SWAPPING -> hangUp(i)
       :: else
       fi;
       if
       :: i == 1 ->
          since = 0;
#ifndef ANY_TERM
          ofRun = false; replying = false;
#endif
#ifdef FROM_ELECTION
          settled = true
#else
          settled = false
#endif
       :: else
       fi
     }
  :: d_step {
       call[i] == IDLE && runs -> current[i] = true; stored[i] = wait[record]; call[i] = READ
     }
#ifdef NO_COMMIT
  :: d_step { call[i] == READ -> call[i] = COMMITTED }
#else
  :: d_step { call[i] == READ && leader == i -> call[i] = COMMITTED }
#endif
  :: d_step {
       call[i] == COMMITTED ->
       if
#ifdef RISES_LATE
       :: i == 1 && !longerLeasesEnded -> skip
#endif
       :: i == 1 && longerLeasesEnded -> stored[i] = own(i)
       :: else -> stored[i] = max(stored[i], own(i))
       fi;
       ofRun = (i == 1 -> choice == SHORT : ofRun); call[i] = SWAPPING
     }
  :: atomic {
       call[i] == SWAPPING && current[i] && runs ->
       goal(stored[i] < wait[record], "reached: a lower timeout\n");
       wait[record] = stored[i];
       beaten(); current[0] = false; current[1] = false;
       lease = max(lease, leaseFor(i));
       replying = (replying || i == 1 && ofRun);
       hangUp(i)
     }
  :: d_step { call[i] != IDLE -> hangUp(i) } /* The call fails. */
  od
}

init {
  atomic { begin(); run server(0); run server(1) };
end:
  do
  :: d_step { call[1] == READ -> chooseLong() }
  :: d_step { call[1] == READ -> choice = SHORT }
  :: d_step { replying -> replying = false; settled = true }
  :: d_step { lease > 0 -> grantFor(OLD, SHORT) }
  :: d_step {
       tickCandidate(); down(lease);
       since = (settled -> min(since + 1, LONG) : 0)
     }
  od
}
