/* Checks rule 4, split-brain resolution. The assumptions have been violated and two clusters exist.
   Once they find each other, exactly one must remain.

   Each leader compares its own cluster with the last claim (a cluster summary) that it received
   from the other leader. A claim can be delayed arbitrarily and may be stale on arrival, because
   the sender may have granted its first lock since. A leader resends its claim until it is
   delivered. Every run is therefore finite, and init checks the final state.

   With LISTS, a leader's seed list may omit the other cluster, and a leader may hold a lease from
   its own witness. Both seed lists have been stable for long enough that neither is stale.

   Search bounds: two clusters with two members each; one loss of quorum.

   Differences from the library:
   - In the library, a leader can commit its first grant between deciding to terminate its cluster
     and committing the termination. Both clusters may then terminate, and their processes bootstrap
     a new one. GRANTS_WHILE_YIELDING demonstrates this.
   - In the library, seed lists and leases can change. A change between two overlapping resolutions
     can also make both clusters terminate. A lone process with a lease and no seed list is treated
     as listing every cluster that lists it. */

bit oldBuild[2]; /* the leader runs an old build and can't yield */
bit granted[2];
bit successor[2]; /* the cluster names the other one as its predecessor */
bit durable[2];
bit later[2];    /* bootstrapped later than the other; the array index is the cluster ID */
bit lists[2] = 1; /* the leader's seed list includes a process of the other cluster */
bit leased[2];

#define RUNS       0
#define YIELDS     1 /* the leader has decided to terminate, but hasn't committed that yet */
#define ENDED      2
#define LEADERLESS 3
byte state[2];
byte members[2] = 2;
/* the rank in the claim in flight to a cluster, and in the last one it received */
byte sent[2], heard[2];
bit failed;             /* one of the clusters has lost quorum */

/* The first criterion that differs decides, so we encode the criteria as the bits of one number. 0
   means no claim. */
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

/* a follower's seed list may include the other cluster */
#define noLease    (!leased[0] && !leased[1])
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

/* oneRemains: In the final state, one cluster has all the members.
   notBothYield: At most one cluster terminates.
   servicesStayApart: If neither seed list includes the other cluster, both clusters survive.
   leasedStays: A cluster that holds a lease never yields to one that isn't in its seed list. */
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

/* atMostOne sets x for at most one of the clusters. */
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
    :: else -> skip /* Neither lists the other, or the winner lost quorum and is recovering. */
    fi
  }
}
