/* Checks rule 5, and the part of rule 4 that concerns fencing tokens. Cluster 0 runs from the
   start, and cluster 1 starts at any time. If the assumptions hold, cluster 1's roll call only
   passes after cluster 0 has stopped. Otherwise both grant locks, and they may never find each
   other.

   Search bounds: six ticks; two grants per cluster. */

#define TTL    2 /* SessionTTL, in ticks */
#define BEHIND 2 /* the leader advances the token counter once it lags the clock by this much */
#define END    6 /* the last tick */
#define GRANTS 2 /* per cluster */
#define TICK   8 /* tokens per tick, which is more than all the grants together consume */
#ifdef WALL_CLOCKS_DIFFER
#define SKEW TTL
#else
#define SKEW (TTL - 1)
#endif

#define NONE     0
#define OPEN     1
#define GRACE    2
#define GRANTING 3
#define STOPPED  4

byte now, grace;
bit split;        /* the roll call missed a running cluster */
byte phase[2];
bit ahead[2];     /* the leader's clock is SKEW ahead */
byte fence[2];    /* the token counter in the cluster's log */
byte grants[2];
byte greatest[2]; /* the token of the cluster's last grant */
byte quiet[2];    /* ticks since that grant, capped just above BEHIND + SKEW */
byte reported[2]; /* the other cluster's token, as reported to this one by a joining member */

bit risesToNextCluster = true, overtakesUnmet = true, risesAboveReported = true;

#define clock(c) ((now + ahead[c] * SKEW) * TICK)
#define leads(c) (phase[c] != NONE && phase[c] != STOPPED)

inline raise(c, to) {
  fence[c] = (to > fence[c] -> to : fence[c])
}

inline elect(c) {
  if :: ahead[c] = 0 :: ahead[c] = 1 fi;
  raise(c, clock(c))
}

inline follow(c) {
  quiet[c] = quiet[c] + (grants[c] > 0 && quiet[c] <= BEHIND + SKEW);
#ifndef NO_RAISE_WHEN_BEHIND
  fence[c] = (leads(c) && fence[c] + BEHIND * TICK <= clock(c) -> clock(c) : fence[c])
#endif
}

proctype cluster(bit c) {
end:
  do
  :: atomic { phase[c] == NONE -> phase[c] = OPEN; elect(c) }
  :: atomic { phase[c] == GRANTING -> elect(c) }
  :: d_step { phase[c] == OPEN -> phase[c] = GRACE; grace = TTL; split = leads(1 - c) }
  :: d_step {
       phase[c] == GRACE && grace == 0 ->
       phase[c] = GRANTING;
#ifndef NO_RAISE_AFTER_GRACE
       raise(c, clock(c))
#endif
     }
  :: atomic {
       phase[c] == GRANTING && grants[c] < GRANTS ->
       fence[c]++; grants[c]++; greatest[c] = fence[c]; quiet[c] = 0;
       if
       :: grants[1 - c] > 0 && !split ->
          risesToNextCluster = fence[c] > greatest[1 - c];
          assert(risesToNextCluster);
          printf("reached: the next cluster grants\n")
       :: split && quiet[1 - c] > BEHIND + SKEW ->
          overtakesUnmet = fence[c] > greatest[1 - c];
          assert(overtakesUnmet);
          printf("reached: a grant long after the last one of the other cluster\n")
       :: reported[c] > 0 ->
          risesAboveReported = fence[c] > reported[c];
          assert(risesAboveReported);
          printf("reached: a grant after a report\n")
       :: else
       fi
     }
  :: d_step { /* The cluster dies or yields. */
       phase[c] == GRANTING && phase[1 - c] != STOPPED ->
       phase[c] = STOPPED; fence[c] = 0; ahead[c] = 0
     }
  :: d_step { /* A member of the other cluster joins. */
       leads(c) && phase[1 - c] == STOPPED ->
       reported[c] = greatest[1 - c];
#ifndef NO_REPORT
       raise(c, reported[c])
#endif
     }
  od
}

init {
  atomic { phase[0] = GRANTING; elect(0); run cluster(0); run cluster(1) }
end:
  do
  :: d_step { now < END -> now++; grace = (grace > 0 -> grace - 1 : 0); follow(0); follow(1) }
  od
}
