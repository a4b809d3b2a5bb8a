/* Sets of addresses, time, and the one key for which rollcall.pml and resume.pml compete. */

#define only(i)     (1 << (i))
#define has(set, i) (((set) >> (i)) & 1)
#define size(set)   (has(set, 0) + has(set, 1) + has(set, 2) + has(set, 3) + has(set, 4) + has(set, 5))
#define down(timer) timer = (timer > 0 -> timer - 1 : 0)

#define TTL 2 /* SessionTTL, in ticks */

/* A holder closes Done after a part of SessionTTL on its own clock. LEASE is that time on the
   clock of another machine: at most SessionTTL, if the rates differ by less than a fifth. */
#ifdef SLOW_CLOCK
#define LEASE (TTL + 1)
#else
#define LEASE TTL
#endif

#define NOBODY  2
#define EARLIER 3 /* a cluster that is gone, and whose number is free again */

byte holds;            /* the time for which the holder still relies on its lock */
byte grantor = NOBODY; /* the cluster that granted this lock */

/* An assertion tests a variable, so that the verifier's message names the property.
   oneHolder: No cluster grants while the holder of another cluster relies on its lock. */
bit oneHolder = true;

/* Cluster c grants the key, or renews the lease of its holder. */
inline grant(c) {
  oneHolder = (holds == 0 || grantor == c);
  assert(oneHolder);
  holds = LEASE;
  grantor = c
}
