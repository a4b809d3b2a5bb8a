/* Checks that an in-memory cluster with a witness can demote an unresponsive voter even if there is
   no replacement for it.

   There are three servers. Server 2 may become unresponsive and recover, server 1 may shut down
   gracefully, and the witness may fail. A configuration change and a heartbeat are a single step
   each; names.pml models them in detail. Leases never expire here, so only the record's server list
   protects the old cluster. The leader may be slow, so progress properties are only checked once it
   has nothing left to do.

   Search bounds: three servers, of which one becomes unresponsive and one shuts down; one
   takeover. */
#include "witness.h"

#define OLD 0
#define NEW 1
#define ALL 7

#define LEAVER 1
#define WEAK   2

/* How long server WEAK has been unresponsive. */
#define ANSWERS 0
#define BRIEFLY 1
#define ABSENT  2
#define LOST    3
byte silence;

byte voters = ALL, servers = ALL, names = ALL;
byte running = ALL;
bit leaving, witnessFails;
bit wasLost; /* WEAK has been LOST at some point since it was last added */
bit replaced;

/* majorityAnswers: After a demotion, a majority of the remaining voters is responsive.
   stopEnds: An unresponsive voter only delays a graceful shutdown briefly.
   restartSuffices: The record stops naming a lost server, since nobody could prove it dead.
   voteReturns: An unresponsive voter that recovers before it is considered lost is promoted again,
     even during a witness outage. */
bit majorityAnswers = true, stopEnds = true, restartSuffices = true, voteReturns = true;

#define answering       (running & (silence == ANSWERS -> ALL : ALL & ~only(WEAK)))
#define hasQuorum(set)  (2 * size((set) & answering) > size(set))
#define canDoWithout(i) hasQuorum(voters & ~only(i))
#define leads           (hasQuorum(voters) && !replaced)

#ifdef NAMES_ONLY_VOTERS
#define toName voters
#else
#define toName servers
#endif
#ifdef KEEPS_LOST
#define isLost false
#else
#define isLost (silence == LOST)
#endif
#ifdef WAITS_FOR_LOST
#define blocksStop false
#else
#define blocksStop (silence >= ABSENT && leaving && !canDoWithout(LEAVER))
#endif
#ifdef LEAVES_AT_ONCE
#define mayLeave leaving
#else
#define mayLeave (leaving && canDoWithout(LEAVER))
#endif
#ifdef REMOVES_ABSENT
#define isUnwanted (silence >= ABSENT)
#else
#define isUnwanted isLost
#endif

#define mayDemote  (has(voters, WEAK) && canDoWithout(WEAK) && (isLost || blocksStop))
#define mayRemove  (has(servers & ~voters, WEAK) && isUnwanted && !witnessFails)
#define mayAdd     (has(answering & ~servers, WEAK) && !witnessFails)
#define mayPromote has(answering & servers & ~voters, WEAK)
#define mayBeat    (names != toName && !witnessFails)
#define isSettled  (!(mayDemote || mayRemove || mayAdd || mayPromote || mayBeat || mayLeave))

inline takeVote(i) { voters = voters & ~only(i); require(majorityAnswers, hasQuorum(voters)) }

proctype lead() {
end:
  do
  :: d_step { leads && mayDemote -> takeVote(WEAK) }
  :: d_step { leads && mayRemove -> servers = servers & ~only(WEAK) }
  :: d_step { leads && mayAdd -> servers = servers | only(WEAK); names = servers; wasLost = false }
  :: d_step { leads && mayPromote -> voters = voters | only(WEAK) }
  :: d_step { leads && mayBeat -> names = toName }
  :: d_step {
       leads && mayLeave ->
       takeVote(LEAVER); leaving = false;
       servers = servers & ~only(LEAVER); running = running & ~only(LEAVER)
     }
  :: atomic {
       leads && isSettled ->
       goal(size(voters) == 1 && silence == ABSENT, "reached: a stop beside a silent server\n");
       require(stopEnds, !leaving || silence == BRIEFLY);
       require(restartSuffices, silence != LOST || witnessFails || !has(names, WEAK));
       require(voteReturns, silence != ANSWERS || wasLost && witnessFails || has(voters, WEAK))
     }
  od
}

init {
  run lead();
end:
  do
  :: d_step { up(silence, LOST); wasLost = wasLost || silence == LOST }
  :: silence = ANSWERS
  :: witnessFails = !witnessFails
  :: d_step { has(running, LEAVER) -> leaving = true }
  :: atomic {
       /* The named servers restart in place, which proves their old processes dead. An unresponsive
          server can't supply that proof. */
       !replaced && !witnessFails && (names & running & ~answering) == 0 ->
       goal(silence == LOST, "reached: a takeover beside a lost server\n");
       running = running & ~names; replaced = true
     }
  /* Any voter may have become the only one. */
  :: d_step { replaced && (voters & running) != 0 -> grantFor(OLD, 1) }
  :: d_step { replaced -> grantFor(NEW, 1) }
  od
}
