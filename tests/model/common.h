/* Definitions shared by the models: address sets, timers, and the one key that clusters compete
   for. */

#define only(i)     (1 << (i))
#define has(set, i) (((set) >> (i)) & 1)
#define size(set)   (has(set, 0) + has(set, 1) + has(set, 2) + has(set, 3) + has(set, 4) + has(set, 5))
#define down(timer) timer = (timer > 0 -> timer - 1 : 0)

#define TTL 2 /* SessionTTL, in ticks */

/* A holder closes Done after a fraction of SessionTTL, measured on its own clock. LEASE is that
   duration on another machine's clock. It is at most SessionTTL as long as the clock rates differ
   by less than 20%. */
#ifdef SLOW_CLOCK
#define LEASE (TTL + 1)
#else
#define LEASE TTL
#endif

#define NOBODY  2
#define EARLIER 3 /* a defunct cluster whose number is free to be reused */

byte holds;            /* ticks for which the holder will keep relying on its lock */
byte grantor = NOBODY; /* the cluster that granted this lock */

/* Each property is a variable, so that the verifier prints its name when the assertion fails.
   oneHolder: No cluster grants the key while another cluster's holder still relies on its lock. */
bit oneHolder = true;

/* Cluster c grants the key or renews the holder's session. */
inline grant(c) {
  oneHolder = (holds == 0 || grantor == c);
  assert(oneHolder);
  holds = LEASE;
  grantor = c
}
