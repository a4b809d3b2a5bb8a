/* Rules 1 to 3 for clusters in memory: no two clusters have a holder at the same time.

   Two clusters exist at a time, and any number one after the other. The network has no state: any
   process may be silent for any question, and any running majority may commit. That includes every
   partition and every pause. An address without a voter is free: it may have no process, a process
   without a cluster, or a member that discovery omits. The holder is such a member, so no roll call
   finds it, except on loopback.

   STANDBYS adds the listed members without a vote. A vote moves between them and the voters at any
   time, also in the middle of a roll call.

   The search is bounded: 3 to 6 addresses; Voters 1 or 3; two clusters at a time, and any number
   in a row. */
#include "common.h"

#ifndef N
#define N 4 /* addresses */
#endif
#ifndef LISTED
#define LISTED N /* discovery can give only the first LISTED addresses */
#endif
#ifndef VOTERS
#define VOTERS 3
#endif
#ifndef EXPECT
#define EXPECT 2
#endif

#if VOTERS == 1 || defined(SINGLE_VOTER)
#define FEWEST 1
#else
#define FEWEST 2
#endif

/* TOLERATED is the number of addresses that may be unaccounted for. With a FIXED list, it is enough
   that Expect addresses are accounted for. */
#if defined(LEFT_TO_EXPECT)
#define TOLERATED N
#elif defined(TWO_UNACCOUNTED)
#define TOLERATED 2
#elif defined(FIXED) && LISTED - EXPECT > (VOTERS > 1)
#define TOLERATED (LISTED - EXPECT)
#elif VOTERS > 1 || defined(ONE_UNACCOUNTED)
#define TOLERATED 1
#else
#define TOLERATED 0
#endif

#define NONE     0
#define BOUND    1 /* bootstrapped, but not open */
#define OPEN     2 /* no roll call has passed */
#define CALLING  3
#define GRACE    4
#define GRANTING 5

byte phase[2];
byte voters[2];   /* the addresses of the voters that run */
byte standbys[2]; /* the addresses of the other members that a roll call finds */
byte dead[2];     /* the number of voters that have died, and are still in the configuration */
byte asked[2];    /* the addresses for which the roll call has a result */
byte missing[2];  /* how many of them are unaccounted for */
byte grace[2];    /* the rest of the grace period */
bit reformed[2];  /* Reform vouches for the addresses */
byte unaware[2];  /* voters that do not know yet that their cluster is open */
byte holder;      /* on loopback: the set of the holder's address */

#define ALL        (only(N) - 1)
#define members(c) (voters[c] | standbys[c])
#define free       (ALL & ~members(0) & ~members(1))
#define allVoters(c)   (size(voters[c]) + dead[c])
#define commits(c) (size(voters[c]) > dead[c])

#if defined(UNLISTED_VOTES)
#define eligible(c) ALL
#elif defined(STANDBYS) /* Cluster 1 has two addresses of its own, which keeps the search small. */
#define eligible(c) (c == 1 -> 3 : ALL & ~3)
#else
#define eligible(c) (only(LISTED) - 1) /* rule 3 */
#endif

/* The condition that cluster c gives no vote to a process that has joined it at an address which
   the other cluster's roll call had already passed. */
#ifdef VOTES_MOVE
#define passed(c, i) false
#else
#define passed(c, i) has(asked[1 - c], i)
#endif

/* A name may drop any address at any time, unless a condition keeps it listed. */
#if defined(UNLISTED_VOTER)
#define unlisted(i) true
#elif defined(UNLISTED_HOLDER)
#define unlisted(i) !has(voters[0] | voters[1], i)
#elif defined(UNLISTED_STANDBY)
#define unlisted(i) !has(voters[0] | voters[1] | holder, i)
#else
#define unlisted(i) (i >= LISTED || !has(members(0) | members(1) | holder, i))
#endif

#ifdef FIREWALL
#define refuses(i) true
#else
#define refuses(i) has(free & ~holder, i)
#endif

/* blocks says whether the answer of process i fails the roll call of cluster c. */
#if defined(ANSWERS_PASS)
#define blocks(c, i) false
#elif defined(ONLY_OPEN_BLOCKS)
#define blocks(c, i) has(voters[1 - c] & ~unaware[1 - c], i)
#elif defined(ONLY_HELD_FOR_BLOCKS)
#define blocks(c, i) (has(voters[1 - c], i) && (!reformed[c] || holds > 0 && grantor == 1 - c))
#elif defined(ONLY_VOTERS_BLOCK)
#define blocks(c, i) has(voters[1 - c] | holder, i)
#else
#define blocks(c, i) has(members(1 - c) | holder, i)
#endif

/* The condition on Reform: no voter hides behind an address for which the operator vouches. */
#if defined(REFORM_FOR_RUNNING) || defined(REFORM_THEN_START)
#define mayBeSilent(c, i) true
#else
#define mayBeSilent(c, i) !(reformed[c] && has(voters[1 - c], i))
#endif

inline reset(c, next) {
  phase[c] = next; asked[c] = 0; missing[c] = 0; grace[c] = 0
}

/* The roll call of cluster c gets its result for address i. Only processes of the other cluster are
   silent, because more silence could only fail the roll call. */
inline call(c, i) {
  if
  :: unlisted(i) || refuses(i) || !blocks(c, i) -> asked[c] = asked[c] | only(i)
  :: blocks(c, i) -> reset(c, OPEN)
  :: has(members(1 - c) | holder, i) && mayBeSilent(c, i) ->
     asked[c] = asked[c] | only(i);
     missing[c] = missing[c] + !reformed[c];
     if
     :: missing[c] > TOLERATED -> reset(c, OPEN)
     :: else
     fi
  fi
}

/* The leader of cluster c changes the vote of process i. A replacement needs one more voter. */
#define mayChange(c) (phase[c] >= OPEN && commits(c))
#define mayPromote(c, i) \
  (has(free & eligible(c), i) && !passed(c, i) && mayChange(c) && allVoters(c) <= VOTERS)
#define mayDemote(c, i) (has(voters[c], i) && mayChange(c) && allVoters(c) > FEWEST)

inline remove(c, i) {
  voters[c] = voters[c] & ~only(i);
  standbys[c] = standbys[c] & ~only(i);
  unaware[c] = unaware[c] & ~only(i)
}

/* Only cluster 0 has room for standbys. */
#define mayAdd(i)  (has(free & eligible(0), i) && !passed(0, i) && mayChange(0))
#define mayMove(i) (has(standbys[0], i) && mayChange(0) && allVoters(0) <= VOTERS)

inline kill(c, i) {
  dead[c] = dead[c] + has(voters[c], i);
  remove(c, i);
  if
  :: phase[c] > OPEN && phase[c] < GRANTING && !commits(c) -> reset(c, OPEN)
  :: else
  fi
}

proctype address(byte i) {
end:
  do
  :: d_step { /* The process stops. Another one may start here, without its memory. */
       has(members(0) | members(1) | holder, i) ->
       kill(0, i); kill(1, i);
       holds = (has(holder, i) -> 0 : holds);
       holder = holder & ~only(i)
     }
  :: d_step { mayPromote(0, i) -> voters[0] = voters[0] | only(i) }
  :: d_step { mayPromote(1, i) -> voters[1] = voters[1] | only(i) }
  :: d_step { mayDemote(0, i) -> remove(0, i) }
  :: d_step { mayDemote(1, i) -> remove(1, i) }
#ifdef STANDBYS
  :: d_step { mayAdd(i) -> standbys[0] = standbys[0] | only(i) }
  :: d_step { mayDemote(0, i) -> remove(0, i); standbys[0] = standbys[0] | only(i) }
  :: d_step {
       mayMove(i) -> remove(0, i); voters[0] = voters[0] | only(i);
       if
       :: has(asked[1], i) -> printf("reached: a vote moves to an address that a roll call has passed\n")
       :: else
       fi
     }
#endif
  :: atomic { phase[0] == CALLING && !has(asked[0], i) -> call(0, i) }
  :: atomic { phase[1] == CALLING && !has(asked[1], i) -> call(1, i) }
  od
}

/* pick chooses any subset of the candidates. */
inline pick(chosen, candidates) {
  if :: chosen = 0 :: chosen = candidates & 1 fi;
  if :: skip :: chosen = chosen | candidates & 2 fi;
  if :: skip :: chosen = chosen | candidates & 4 fi;
  if :: skip :: chosen = chosen | candidates & 8 fi;
  if :: skip :: chosen = chosen | candidates & 16 fi;
  if :: skip :: chosen = chosen | candidates & 32 fi
}

proctype cluster(bit c) {
  byte set;
end:
  do
  :: atomic { /* A bootstrap. The inviter's roll call could only prevent it, and is left out. */
       phase[c] == NONE && (size(free) >= EXPECT || reformed[c]) ->
       pick(set, (free & eligible(c)));
       if
       :: size(set) >= FEWEST && size(set) <= VOTERS ->
          voters[c] = set;
          phase[c] = BOUND;
#ifdef ONLY_OPEN_BLOCKS
          unaware[c] = set;
#endif
#ifdef INVITER_STARTS_GRACE
          if
          :: voters[1 - c] == 0 || phase[1 - c] == BOUND -> grace[c] = TTL
          :: else -> voters[c] = 0; phase[c] = NONE
          fi
#endif
       :: else
       fi;
       set = 0
     }
#ifdef INVITER_STARTS_GRACE
  :: d_step { phase[c] == BOUND && commits(c) -> phase[c] = GRACE }
#else
  :: d_step { /* The cluster opens, and at first only its leader knows that. */
       phase[c] == BOUND && commits(c) ->
       phase[c] = OPEN;
       unaware[c] = unaware[c] & (unaware[c] - 1)
     }
#endif
  :: d_step {
       phase[c] == OPEN && commits(c) ->
       phase[c] = CALLING;
#ifdef NO_ROLL_CALL
       asked[c] = ALL
#elif defined(STANDBYS)
       asked[c] = eligible(c) /* the other cluster cannot be there */
#endif
     }
  :: d_step { /* The roll call has passed. A paused leader repeats none, so none is required. */
       phase[c] == CALLING && asked[c] == ALL ->
#if defined(NO_GRACE)
       set = 0;
#elif defined(SHORTER_TTL)
       set = TTL - 1;
#elif defined(LOOPBACK)
       set = (missing[c] == 0 -> 0 : TTL);
#else
       set = TTL;
#endif
       reset(c, GRACE);
       grace[c] = set;
       set = 0
     }
  :: d_step { /* A later roll call fails, or the leader changes. */
       phase[c] == GRACE -> reset(c, OPEN)
     }
  :: atomic {
       phase[c] >= GRACE && grace[c] == 0 && commits(c) ->
#ifdef LOOPBACK
       if /* The holder keeps its lock, or one process takes the key. */
       :: holds > 0 && grantor == c -> set = holder
       :: set = 1
       :: set = 2
       :: set = 4
       :: set = 8
       fi;
       if
       :: set & ALL & ~voters[1 - c] & ~asked[1 - c] -> holder = set; set = 0
       :: else -> set = 0; goto end
       fi;
#endif
       if
#if VOTERS > 1
       :: phase[1 - c] == GRANTING && voters[1 - c] != 0 ->
          printf("reached: a second cluster grants, while a voter of the first one runs\n")
#endif
#ifdef REFORM
       :: phase[1 - c] == GRANTING && reformed[c] -> printf("reached: a grant after a reform\n")
#endif
       :: phase[1 - c] == GRANTING -> printf("reached: a second cluster grants\n")
       :: else
       fi;
       grant(c);
       phase[c] = GRANTING; reformed[c] = false; unaware[c] = 0
     }
  :: d_step { /* The leader removes a dead voter. */
       dead[c] > 0 && commits(c) && allVoters(c) > FEWEST -> dead[c]--
     }
  :: d_step { /* The survivors forget the cluster: by proof of death, by Reform or by rule 4. */
       phase[c] != NONE && (!commits(c) || phase[1 - c] >= OPEN) ->
       reset(c, NONE);
       voters[c] = 0; standbys[c] = 0; dead[c] = 0; unaware[c] = 0; reformed[c] = false;
       grantor = (grantor == c -> EARLIER : grantor)
     }
#ifdef REFORM
  :: d_step {
#ifdef REFORM_THEN_START
       voters[1 - c] == 0 &&
#endif
       phase[c] <= OPEN -> reformed[c] = true
     }
#endif
  od
}

inline tick() {
  down(grace[0]); down(grace[1])
}

init {
  byte i;
  atomic {
    for (i : 0 .. N - 1) { run address(i) }
    run cluster(0); run cluster(1)
  }
end:
  do
  :: d_step {
       tick(); down(holds);
       holder = (holds > 0 -> holder : 0);
       grantor = (holds > 0 -> grantor : NOBODY)
     }
#ifdef PAUSED_HOLDER
  :: d_step { tick() }
#endif
  od
}
