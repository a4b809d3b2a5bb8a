/* Checks a witness store with synchronous replication that fails over while its old primary keeps
   running.

   A write is visible on the primary immediately, but is only acknowledged once it reaches the
   standby. A failover loses any write between those two points. Afterward a call may reach either
   node, and the old primary acknowledges nothing. If the caller cancels the wait for the standby,
   the primary reports success.

   Writes are numbered. The number stands in for both the record's version and its nonce, which are
   random in the library. WitnessTimeout and SessionTTL are one tick each.

   Search bounds: one failover; four writes; one takeover. */
#include "witness.h"

#define OLD 0
#define NEW 1

#define WRITES  4
#define PRIMARY 0
#define STANDBY 1

byte writes;
bit names[WRITES + 1];  /* the cluster named by each write; write 0 is the initial record */
byte beat[WRITES + 1];  /* the heartbeat number in each write */
byte shows[2];          /* the latest write on each node */
bit failedOver;

byte swap[2], age[2];   /* each cluster's in-flight write, and the ticks since it started */
bit replicated[2];      /* the standby has that write */
byte lease[2];

bit hasRead;
byte seen, waited; /* the write that the candidate last read, and ticks since it first saw it */
bit claimed;       /* it sent a takeover, and keeps that version; another needs a new ID */
bit founded;
byte grace;

#ifdef NO_STAMP
#define sameBeat(a, b) (names[a] == names[b] && beat[a] == beat[b])
#else
#define sameBeat(a, b) (a == b)
#endif
#ifdef VERSIONS_REPEAT
#define sameVersion(a, b) (beat[a] == beat[b])
#else
#define sameVersion(a, b) (a == b)
#endif

#define serves(node) (node == PRIMARY || failedOver)
#define exists(c)    (c == OLD || founded)

inline write(node, c) {
  writes++; names[writes] = c; beat[writes] = beat[shows[node]] + 1; shows[node] = writes
}

inline hangUp(c) { swap[c] = 0; age[c] = 0; replicated[c] = false }

inline extend(c) { lease[c] = max(lease[c], leaseOf(1) - age[c]); hangUp(c) }

#define mayBeat(c, node) \
  (exists(c) && swap[c] == 0 && serves(node) && names[shows[node]] == c && writes < WRITES)

inline sendBeat(c, node) { write(node, c); swap[c] = writes; replicated[c] = (node == STANDBY) }

proctype leader(bit c) {
end:
  do
  :: d_step { mayBeat(c, PRIMARY) -> sendBeat(c, PRIMARY) }
  :: d_step { mayBeat(c, STANDBY) -> sendBeat(c, STANDBY) }
#ifdef ASYNCHRONOUS
  :: d_step { swap[c] > 0 && !failedOver -> extend(c) }
#endif
  :: d_step { replicated[c] -> extend(c) }
  :: d_step { /* The swap's context is done. */
       swap[c] > 0 ->
#ifdef ANSWER_AFTER_CONTEXT
       extend(c)
#else
       hangUp(c)
#endif
     }
#ifdef READ_RENEWS
  :: d_step { swap[c] > 0 && shows[PRIMARY] == swap[c] -> extend(c) }
#endif
  :: atomic {
#ifdef TAKEOVER_NEEDS_NO_LEASE
       (lease[c] > 0 || c == NEW && founded) && (c == OLD || grace == 0) ->
#else
       lease[c] > 0 && (c == OLD || grace == 0) ->
#endif
       goal(c == NEW && failedOver && names[shows[PRIMARY]] == OLD && grantor == OLD,
            "reached: a takeover on the new primary\n");
       goal(c == OLD && founded && grace == 0, "reached: the failover has lost a takeover\n");
       grantFor(c, 1)
     }
  od
}

proctype candidate(bit node) {
end:
  do
  :: d_step {
       serves(node) && !claimed && names[shows[node]] == OLD ->
       waited = (hasRead && sameBeat(seen, shows[node]) -> waited : 0);
       seen = shows[node]; hasRead = true
     }
  :: d_step {
       serves(node) && waited >= 1 && sameVersion(seen, shows[node]) && writes < WRITES &&
       !founded ->
       write(node, NEW); claimed = true
     }
  :: d_step { /* The candidate sees its own ID, in the reply or in a later read. */
       serves(node) && names[shows[node]] == NEW && !founded -> founded = true; grace = 1
     }
  od
}

#define older(c) (swap[c] > 0 -> min(age[c] + 1, leaseOf(1)) : 0)

init {
  atomic { run leader(OLD); run leader(NEW); run candidate(PRIMARY); run candidate(STANDBY) };
end:
  do
  :: d_step {
       !failedOver ->
       shows[STANDBY] = shows[PRIMARY];
       replicated[OLD] = (swap[OLD] > 0); replicated[NEW] = (swap[NEW] > 0)
     }
  :: failedOver = true
  :: d_step {
       down(holds); down(grace); down(lease[OLD]); down(lease[NEW]);
       age[OLD] = older(OLD); age[NEW] = older(NEW);
       waited = hasRead
     }
  od
}
