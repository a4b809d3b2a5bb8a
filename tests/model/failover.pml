/* A store with synchronous replication fails over, and its old primary keeps running.

   The primary shows a write at once, and acknowledges it when the standby has it too. A failover
   loses the writes in between. From then on each call may reach either node, and the old primary
   acknowledges nothing. If the caller ends the wait for the standby, the primary reports success.

   The writes are numbered. That number stands for the version and for the stamp, which are both
   random. WitnessTimeout and SessionTTL are one tick each.

   The search is bounded: one failover; four writes; one takeover. */
#include "witness.h"

#define OLD 0
#define NEW 1

#define WRITES  4
#define PRIMARY 0
#define STANDBY 1

byte writes;
bit names[WRITES + 1];  /* the cluster in each write; write 0 is the first record */
byte beat[WRITES + 1];  /* its beat number */
byte shows[2];          /* the last write of each node */
bit failedOver;

byte swap[2], age[2];   /* the write of a cluster's beat under way, and the time since its start */
bit replicated[2];      /* the standby has that write */
byte lease[2];

bit hasRead;
byte seen, waited; /* the candidate's last read, and the time since it has first read that beat */
bit claimed;       /* it has sent a takeover, and keeps that version: a new one needs a new ID */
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
  :: d_step { /* The context of the swap ends. */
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
  :: d_step { /* The reply, or a read, shows the candidate its own ID. */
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
