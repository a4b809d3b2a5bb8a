/* Rule 4, outside the conditions: two clusters exist, and exactly one remains after they meet.

   Each leader compares its own cluster with the other leader's last claim. A claim takes any time
   and may be out of date, because a cluster may grant its first lock meanwhile. A leader repeats
   its claim until it has arrived. So every run is finite, and init checks its last state.

   With LISTS, a leader may not list the other cluster, and may have a lease of its own witness.
   Each list has stayed the same for so long that it is not out of date.

   The search is bounded: two clusters of two members; one lost majority.

   The library differs from this model:
   - A leader can commit its first grant between its decision to end the cluster and the commit
     of that end. Both clusters may then end, and their processes bootstrap a new one.
     GRANTS_WHILE_YIELDING shows it.
   - Lists and leases can change. If one does between two meetings that overlap, both clusters
     may end too. A single process with a lease and no list counts as listing each cluster that
     lists it. */

bit oldBuild[2]; /* the leader cannot yield */
bit granted[2];
bit successor[2]; /* the cluster names the other one as its predecessor */
bit durable[2];
bit later[2];    /* the bootstrap time; the cluster's number is its ID */
bit lists[2] = 1; /* the leader lists a process of the other cluster */
bit leased[2];

#define RUNS       0
#define YIELDS     1 /* the leader has decided, and the end is not committed yet */
#define ENDED      2
#define LEADERLESS 3
byte state[2];
byte members[2] = 2;
byte sent[2], heard[2]; /* the rank in the claim on its way to a cluster, and in the last one */
bit failed;             /* a cluster has lost its majority */

/* The first difference decides, so the rule is a comparison of numbers. 0 is no claim. */
#ifdef NO_TIE_BREAK
#define lowerID(c) 0
#else
#define lowerID(c) (c == 0)
#endif
#define rank(c) (1 + 32 * oldBuild[c] + 16 * granted[c] + 8 * successor[c] + 4 * durable[c] + \
                 2 * !later[c] + lowerID(c))

#ifdef GRANTS_WHILE_YIELDING
#define mayGrant(c) (state[c] <= YIELDS)
#else
#define mayGrant(c) (state[c] == RUNS)
#endif

#define noLease    (!leased[0] && !leased[1]) /* a follower may list the other cluster */
#define oneService (lists[0] || lists[1] || successor[0] || successor[1] || noLease)
#define ignores(c) (leased[c] && !lists[c])

#if defined(ADDRESS_JOINS)
#define yields(c) (heard[c] > rank(c) && !ignores(c))
#elif defined(LEASED_YIELDS)
#define yields(c) (heard[c] > rank(c) && oneService)
#elif defined(WINNER_STAYS)
#define yields(c) (heard[c] > rank(c) && oneService && !ignores(c))
#else
#define yields(c) (heard[c] > rank(c) && oneService && !ignores(c) || heard[c] && ignores(1 - c) && lists[c])
#endif

/* oneRemains: In the end, one cluster has all members.
   notBothYield: The two clusters do not both end.
   servicesStayApart: Two clusters that do not list each other both stay.
   leasedStays: A cluster with a lease does not end for one that it does not list. */
bit oneRemains = true, notBothYield = true, servicesStayApart = true, leasedStays = true;

proctype cluster(bit c) {
end:
  do
  :: d_step { mayGrant(c) && !granted[c] -> granted[c] = true }
  :: d_step { state[c] <= YIELDS && sent[1 - c] != rank(c) -> sent[1 - c] = rank(c) }
  :: d_step { heard[c] != sent[c] -> heard[c] = sent[c] }
#ifndef NO_YIELD
  :: d_step { state[c] == RUNS && !oldBuild[c] && yields(c) -> state[c] = YIELDS }
#endif
  :: d_step { state[c] == YIELDS -> state[c] = ENDED }
  :: d_step { state[c] <= YIELDS && !durable[c] && !failed -> state[c] = LEADERLESS; failed = true }
  :: d_step { /* A member joins the other cluster. */
#ifdef LEADERLESS_STAY
       state[c] == ENDED &&
#endif
       oneService && state[c] >= ENDED && members[c] > 0 && state[1 - c] <= YIELDS ->
       members[c]--; members[1 - c]++
     }
  od
}

inline choose(x) {
  if :: x = 0 :: x = 1 fi
}

/* atMostOne sets a property of one cluster or of none. */
#define atMostOne(x) if :: skip :: x[0] = 1 :: x[1] = 1 fi

init {
  atomic {
#ifdef LISTS
    choose(lists[0]); choose(lists[1]); choose(leased[0]); choose(leased[1]);
#else
    atMostOne(oldBuild);
#endif
    atMostOne(successor); atMostOne(later);
    choose(durable[0]); choose(durable[1]);
    run cluster(0); run cluster(1)
  }
  timeout;
  atomic {
    notBothYield = (state[0] != ENDED || state[1] != ENDED);
    assert(notBothYield);
    servicesStayApart = (oneService || state[0] != ENDED && state[1] != ENDED);
    assert(servicesStayApart);
    leasedStays = !(ignores(0) && state[0] == ENDED || ignores(1) && state[1] == ENDED);
    assert(leasedStays);
    if
    :: (state[0] == RUNS || state[1] == RUNS) && (lists[0] || lists[1] || noLease) ->
       oneRemains = (state[0] == RUNS && members[0] == 4 || state[1] == RUNS && members[1] == 4);
       assert(oneRemains);
       printf("reached: one cluster has all members\n")
    :: else -> skip /* Nobody lists the other, or the winner has lost its majority and recovers. */
    fi
  }
}
