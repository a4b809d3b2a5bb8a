/* The record, the lease and the properties that the models of the witness share. */
#include "common.h"

#define max(a, b) ((a) > (b) -> (a) : (b))
#define min(a, b) ((a) < (b) -> (a) : (b))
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

/* The fields of a record. They are arrays, because spin's counterexamples omit structures. */
#define record 0 /* the stored one */
#define sent   1 /* what a swap under way writes */
byte cluster[2] = BLANK;
byte wait[2], ttl[2]; /* WitnessTimeout and SessionTTL; 0 if there is no record */
byte ceiling[2];
bit durable[2], ended[2];

inline copy(to, from) {
  cluster[to] = cluster[from]; wait[to] = wait[from]; ttl[to] = ttl[from];
  ceiling[to] = ceiling[from]; durable[to] = durable[from]; ended[to] = ended[from]
}

/* A model clears what it does not read any more, so that equal states look equal. */
inline clear(r) {
  cluster[r] = BLANK; wait[r] = 0; ttl[r] = 0; ceiling[r] = 0; durable[r] = false; ended[r] = false
}

#define goal(condition, text) if :: condition -> printf(text) :: else fi

byte greatest; /* the greatest fence that any holder has got */
bit fencesRise = true; /* each fence is greater than all earlier ones */

/* A holder gets the fence that follows last. */
inline deliver(last) {
  last++;
  fencesRise = (last > greatest);
  assert(fencesRise);
  greatest = last
}

/* require checks a property, which is a variable of that name. */
#define require(property, condition) property = (condition); assert(property)

/* Cluster c grants the key, or renews the lease of its holder, for the given time. */
inline grantFor(c, time) {
  oneHolder = (holds == 0 || grantor == c);
  assert(oneHolder);
  holds = max(holds, max(time, 1));
  grantor = c
}
