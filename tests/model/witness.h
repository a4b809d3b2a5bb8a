/* Definitions shared by the witness models: the record, the lease and the common properties. */
#include "common.h"

#define max(a, b) ((a) > (b) -> (a) : (b))
#define min(a, b) ((a) < (b) -> (a) : (b))
#define up(age, most) age = (age < (most) -> age + 1 : age)

/* A lease lasts for a fraction of WitnessTimeout on the voter's clock. On the takeover candidate's
   clock that is at most WitnessTimeout, as long as the clock rates differ by less than 20%. The
   leader serves requests while its counter is above 0, which includes the tick in which the
   candidate's wait elapses. */
#ifdef SLOW_VOTER
#define leaseOf(wait) ((wait) + 2)
#else
#define leaseOf(wait) ((wait) + 1)
#endif

#define BLANK NOBODY /* the record names no cluster */

/* The record's fields. We use parallel arrays because Spin's counterexamples omit structs. */
#define record 0 /* the record stored in the witness */
#define sent   1 /* the record that an in-flight swap is writing */
byte cluster[2] = BLANK;
byte wait[2], ttl[2]; /* WitnessTimeout and SessionTTL; 0 if there is no record */
byte ceiling[2];
bit durable[2], ended[2];

inline copy(to, from) {
  cluster[to] = cluster[from]; wait[to] = wait[from]; ttl[to] = ttl[from];
  ceiling[to] = ceiling[from]; durable[to] = durable[from]; ended[to] = ended[from]
}

/* The models zero any variable they no longer read, so that Spin merges equivalent states. */
inline clear(r) {
  cluster[r] = BLANK; wait[r] = 0; ttl[r] = 0; ceiling[r] = 0; durable[r] = false; ended[r] = false
}

#define goal(condition, text) if :: condition -> printf(text) :: else fi

byte greatest; /* the highest fencing token issued to any holder */
bit fencesRise = true; /* property: each token is higher than all earlier ones */

/* deliver issues the token after last to a holder. */
inline deliver(last) {
  last++;
  fencesRise = (last > greatest);
  assert(fencesRise);
  greatest = last
}

/* require asserts condition through the property's variable, so that a failure names it. */
#define require(property, condition) property = (condition); assert(property)

/* Cluster c grants the key, or renews the holder's session, for the given number of ticks. */
inline grantFor(c, time) {
  oneHolder = (holds == 0 || grantor == c);
  assert(oneHolder);
  holds = max(holds, max(time, 1));
  grantor = c
}
