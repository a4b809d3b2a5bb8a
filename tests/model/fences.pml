/* Rule 5, and the fences of rule 4. Cluster 0 runs from the start, and cluster 1 starts at any
   time. Under the conditions, its roll call passes only after cluster 0 has stopped. Outside them
   both grant, and they may never meet.

   The search is bounded: six ticks; two grants for each cluster. */

#define TTL    2 /* SessionTTL, in ticks */
#define BEHIND 2 /* the leader raises fences that are this far behind its clock */
#define END    6 /* the last tick */
#define GRANTS 2 /* for each cluster */
#define TICK   8 /* a tick in the unit of fences, which is more than all grants use */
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
bit split;        /* the roll call has missed a running cluster */
byte phase[2];
bit ahead[2];     /* the leader's clock is SKEW ahead */
byte fence[2];    /* the counter in the cluster's log */
byte grants[2];
byte greatest[2]; /* the fence of the cluster's last grant */
byte quiet[2];    /* the ticks since that grant, until they exceed BEHIND + SKEW */
byte reported[2]; /* the other cluster's fence, as a member has reported it to this one */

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
