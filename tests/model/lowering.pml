/* A leader chooses WitnessTimeout for each beat. It lowers that of the record once all longer leases
   have ended.

   Server 0 always chooses the long timeout, and server 1 either one. Leases pass between servers, so
   one counter has the longest lease of them all. Each swap gives its whole lease when it is applied,
   which is the longest of all the cases in lease.pml. A process of an old build takes a lease of the
   record's timeout from each beat that it reads, also while it is no server.

   The search is bounded: two servers and one old build; one takeover. */
#include "candidate.h"

#define own(i) (i == 0 -> LONG : choice)

#define IDLE      0
#define READ      1
#define COMMITTED 2
#define SWAPPING  3

bit leader;
byte lease;
byte call[2];   /* a server's beat */
bit current[2]; /* the record has the version that the server has read */
byte stored[2]; /* the timeout that it has read, and then the one that it writes */

/* A run is a series of short beats in one term. Server 1 keeps its run until its next election,
   because it may not know that it is deposed. */
byte choice = SHORT;
bit ofRun;    /* its swap has begun in this run */
bit replying; /* the acknowledgement of such a swap is on its way, and later beats may overtake it */
bit settled;  /* one has arrived */
byte since;   /* the time since the first of them */

#define ABSENT 0
#define UNSEEN 1 /* it runs, and gossip has not shown it to the leader */
#define CLIENT 2
#define SERVER 3
byte oldBuild, oldLease;

#if defined(DESPITE_OLD_BUILD)
#define oldBuildObjects false
#elif defined(ONLY_SERVERS_COUNT)
#define oldBuildObjects (oldBuild == SERVER)
#else
#define oldBuildObjects (oldBuild >= CLIENT)
#endif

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
  :: d_step { /* An election. A beat that has not been sent ends with its term. */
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
       :: i == 1 && longerLeasesEnded && !oldBuildObjects -> stored[i] = own(i)
       :: else -> stored[i] = max(stored[i], own(i))
       fi;
       ofRun = (i == 1 -> choice == SHORT : ofRun); call[i] = SWAPPING
     }
  :: atomic {
       call[i] == SWAPPING && current[i] && runs ->
       goal(stored[i] < wait[record], "reached: a lower timeout\n");
       wait[record] = stored[i];
       beaten(); current[0] = false; current[1] = false;
       oldLease = (oldBuild == ABSENT -> 0 : max(oldLease, leaseOf(wait[record])));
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
  :: d_step { lease > 0 || oldBuild == SERVER && oldLease > 0 -> grantFor(OLD, SHORT) }
#ifdef UNSEEN_OLD_BUILD
  :: d_step { oldBuild == ABSENT -> oldBuild = UNSEEN }
#endif
  :: d_step { oldBuild != CLIENT -> oldBuild = CLIENT }
  :: d_step { oldBuild == CLIENT -> oldBuild = SERVER }
  :: d_step { oldBuild != ABSENT -> oldBuild = ABSENT; oldLease = 0 }
  :: d_step {
       tickCandidate(); down(lease); down(oldLease);
       since = (settled -> min(since + 1, LONG) : 0)
     }
  od
}
