/* A takeover candidate that replaces cluster OLD, shared by lease.pml, passing.pml and
   lowering.pml. It is configured with the short timeouts. A failed witness call is modeled as a
   step not taken, so it doesn't restart the candidate's wait. */
#include "witness.h"

#define OLD 0
#define NEW 1

#define SHORT 1 /* the two possible values of WitnessTimeout and SessionTTL */
#define LONG  2

bit unchanged; /* the record hasn't changed since the candidate read it */
byte waited;   /* ticks since that read, or since the takeover */

#define runs (cluster[record] == OLD)

inline beaten() {
  unchanged = false;
#ifndef WAIT_FROM_REQUEST
  waited = 0
#endif
}

inline tickCandidate() {
  down(holds);
#ifdef WAIT_FROM_REQUEST
  up(waited, LONG)
#else
  waited = (unchanged || !runs -> min(waited + 1, LONG) : 0)
#endif
}

#ifdef OWN_TIMEOUT
#define takeoverWait SHORT
#else
#define takeoverWait wait[record]
#endif
#ifdef OWN_TTL
#define gracePeriod SHORT
#else
#define gracePeriod ttl[record]
#endif

proctype candidate() {
end:
  do
  :: d_step { runs && !unchanged -> unchanged = true } /* Read the record. */
  :: d_step {
       runs && unchanged && waited >= takeoverWait ->
       cluster[record] = NEW; unchanged = false; waited = 0
     }
  :: atomic {
       !runs && waited >= gracePeriod ->
       goal(grantor == OLD, "reached: a grant after a takeover\n");
       grantFor(NEW, SHORT);
       require(fencesRise, ceiling[record] + 1 > greatest)
     }
  od
}

inline begin() {
  cluster[record] = OLD; wait[record] = SHORT; ttl[record] = SHORT;
  run candidate()
}
