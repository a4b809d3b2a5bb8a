/* The record of the witness, for lease.pml, takeover.pml and adding.pml. */
#include "common.h"

#define max(a, b) ((a) > (b) -> (a) : (b))
#define up(age, most) age = (age < (most) -> age + 1 : age)

/* A lease lasts for a part of WitnessTimeout on the voter's clock. On the candidate's clock that is
   at most WitnessTimeout, if the rates differ by less than a fifth. The leader answers while its
   counter is above 0, and so also in the tick in which the candidate's wait ends. */
#ifdef SLOW_VOTER
#define leaseOf(wait) ((wait) + 2)
#else
#define leaseOf(wait) ((wait) + 1)
#endif

#define BLANK NOBODY /* the record names no cluster */

typedef Record {
  byte cluster = BLANK;
  byte wait, ttl; /* WitnessTimeout and SessionTTL; 0 if there is no record */
  byte ceiling;
  bit durable, ended
}

Record record;

inline copy(to, from) {
  to.cluster = from.cluster; to.wait = from.wait; to.ttl = from.ttl;
  to.ceiling = from.ceiling; to.durable = from.durable; to.ended = from.ended
}

/* A model clears what it does not read any more, so that equal states look equal. */
inline clear(r) {
  r.cluster = BLANK; r.wait = 0; r.ttl = 0; r.ceiling = 0; r.durable = false; r.ended = false
}

#define goal(condition, text) if :: condition -> printf(text) :: else fi

byte greatest; /* the greatest fence that any holder has got */
bit fencesRise = true;

/* A holder gets the fence that follows last. */
inline deliver(last) {
  last++;
  fencesRise = (last > greatest);
  assert(fencesRise);
  greatest = last
}

/* Cluster c grants the key, or renews the lease of its holder, for the given time. */
inline grantFor(c, time) {
  oneHolder = (holds == 0 || grantor == c);
  assert(oneHolder);
  holds = max(holds, max(time, 1));
  grantor = c
}
