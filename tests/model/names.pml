/* Checks proof of death: a takeover may skip the witness timeout if the record is complete and
   every server it names is gone.

   Leases never expire here, so only the record's server list protects the old cluster. Any server
   in the Raft configuration may be promoted and become the only voter, so the cluster can grant as
   long as one of them is running. An election includes the first commit of the new term, which
   resolves any uncommitted configuration change.

   The named servers die in the same step as the takeover, because a server that died earlier would
   only take fewer steps. Server 0 bootstrapped the cluster through a takeover whose record names
   it, and it may leave. With NO_WITNESS, server 2 has no witness, so it names nobody.

   Search bounds: three servers; one takeover.

   Differences from the library:
   - The library checks the term and then calls Raft to add a server, so the process could lose and
     regain leadership in between. Its next heartbeat then names the server. Here a leader only adds
     a server in the same term in which it named it.
   - In the library, a departing server puts a tombstone on its entry, and later heartbeats preserve
     it. Here the server deletes its entry. */
#include "witness.h"

#define OLD 0
#define NEW 1
#define ALL 7

#ifdef NO_WITNESS
#define WITHOUT_WITNESS only(2)
#else
#define WITHOUT_WITNESS 0
#endif

byte committed = only(0), latest = only(0); /* the Raft configuration */
byte leader;
bit witnessed; /* the cluster committed the witness flag */
byte left;     /* servers that permanently gave up their lease; one may still be the Raft leader */

#define leads (has(committed | latest, leader) && !replaced)

/* The leader adds one server at a time. */
#define NONE    0
#define WAITING 1 /* the next snapshot will include the server */
#define LISTED  2 /* the in-flight heartbeat includes it */
#define NAMED   3 /* that heartbeat was acknowledged, so the leader may add the server */
byte pending, stage;

/* The state of the leader's heartbeat. */
#define IDLE     0
#define READ     1
#define PREPARED 2
#define SWAPPING 3
#define SWAPPED  4
byte step;

#define late 2 /* the index of a swap whose call failed or whose leader was deposed */
byte names[3];
bit complete[3];
bit current[3]; /* the swap expects the record's current version */

bit beaten; /* the witness has stored a heartbeat; until then the cluster grants nothing */
bit replaced;
byte survivors; /* the servers that can grant after the takeover */
byte grace;

/* These are only set by switches that disable a rule. */
byte misjudged;    /* servers that can still grant, although a response seems to prove them gone */
byte acknowledged; /* the servers named in the last acknowledged heartbeat */
bit unlisted;      /* the snapshots omit the pending server */

inline drop(r) { names[r] = 0; complete[r] = false; current[r] = false }

inline written() {
  current[sent] = false;
#ifndef NO_COMMIT
  drop(late)
#endif
}

inline store(r) { names[record] = names[r]; complete[record] = complete[r]; beaten = true; written() }

inline endBeat() {
  step = IDLE; drop(sent);
  stage = (stage == LISTED -> WAITING : stage)
}

inline endAdding() { pending = 0; stage = NONE; unlisted = false }

/* The leader stops waiting for its heartbeat. A swap that was already sent may still be applied. */
inline abandonBeat() {
  if
#ifdef NO_COMMIT
  :: step == SWAPPING -> /* The leader rereads and retries the swap without a commit. */
#else
  :: step == SWAPPING && current[sent] ->
#endif
     names[late] = names[sent]; complete[late] = complete[sent]; current[late] = true
  :: skip
  fi;
  endBeat()
}

/* The record is incomplete if any of these servers has no witness. */
#if defined(ONLY_LEADER_COUNTS)
#define examined only(leader)
#elif defined(PENDING_IS_IGNORED)
#define examined (latest | only(leader))
#else
#define examined (latest | pending | only(leader))
#endif

inline snapshot() {
#ifdef FORGETS_PENDING
  unlisted = (stage == NAMED);
#endif
  names[sent] = latest | (unlisted -> 0 : pending);
  complete[sent] = ((examined & WITHOUT_WITNESS) == 0);
  stage = (stage == WAITING -> LISTED : stage)
}

#if defined(ADDS_UNNAMED)
#define needsNoBeat true
#else
#define needsNoBeat (!witnessed || has(WITHOUT_WITNESS, leader) || acknowledged & pending)
#endif

proctype server(byte i) {
end:
  do
  :: d_step { /* The leader decides to add this server. */
       leads && stage == NONE && !has(latest, i) ->
       pending = only(i);
#ifdef PENDING_ONLY_WITH_FLAG
       unlisted = !witnessed;
#endif
       stage = (needsNoBeat -> NAMED : WAITING)
     }
  :: d_step { /* The leader removes this server. */
       leads && latest == committed && has(latest, i) && latest != only(i) ->
       latest = latest & ~only(i)
     }
  :: atomic { /* This server wins an election. */
       has(committed | latest, i) && !replaced ->
       if
       :: has(latest, i) -> committed = latest
       :: has(committed, i) -> latest = committed
       fi;
       abandonBeat(); endAdding(); leader = i
     }
  :: d_step { /* This server gives up its lease and deletes its entry from the record. */
       i == 0 && has(names[record], i) ->
#ifndef STRIKES_EARLY
       left = only(i);
#endif
       names[record] = names[record] & ~only(i); written()
     }
#ifdef NAME_PROVES /* A process on another network has the same name and address. */
  :: d_step { has(names[record], i) -> misjudged = only(i) }
#endif
#ifdef ANSWER_BEFORE_READ /* The process responded earlier, under its previous server ID. */
  :: d_step { !witnessed && !has(latest | committed | pending, i) -> misjudged = only(i) }
#endif
#ifdef ANSWERS_BEFORE_STOP /* The process reports a new server ID while Raft is still running. */
  :: d_step { has(latest, i) -> misjudged = only(i) }
#endif
#ifdef COMPLETE_IF_DURABLE /* The server comes back on another machine with its DataDir. */
  :: d_step { replaced && i == 0 -> survivors = only(i) }
#endif
  od
}

proctype lead() {
end:
  do
  :: d_step { leads -> committed = latest; witnessed = true }
  :: d_step {
       leads && stage == NAMED && latest == committed -> latest = latest | pending; endAdding()
     }
  :: d_step { leads && witnessed && step == IDLE -> current[sent] = true; step = READ }
#ifdef SNAPSHOT_AFTER_COMMIT
  :: d_step { leads && step == READ -> committed = latest; step = PREPARED }
  :: d_step { leads && step == PREPARED -> snapshot(); step = SWAPPING }
#else
  :: d_step { leads && step == READ -> snapshot(); step = PREPARED }
  :: d_step { leads && step == PREPARED -> committed = latest; step = SWAPPING }
#endif
  :: d_step { /* The server list doesn't fit in the record. */
       step == SWAPPING && names[sent] == ALL ->
#ifndef CUT_STAYS_COMPLETE
       complete[sent] = false;
#endif
       names[sent] = ALL & ~only(1)
     }
  :: d_step { step == SWAPPING && current[sent] -> store(sent); step = SWAPPED }
  :: d_step { current[late] -> store(late) }
  :: d_step {
       step == SWAPPED ->
#ifdef TRUSTS_EARLIER_BEAT
       acknowledged = names[sent];
#endif
       stage = (stage == LISTED -> NAMED : stage);
       endBeat()
     }
  :: atomic { step != IDLE -> abandonBeat() }
  od
}

/* A leader that has left can still add a server that it already named. */
#define servers (committed | latest | (stage == NAMED && has(left, leader) -> pending : 0))
#define dead    (names[record] & ~misjudged)

init {
  atomic {
    names[record] = only(0); complete[record] = true;
#ifdef GRANTS_BEFORE_BEAT
    beaten = true;
#endif
    run server(0); run server(1); run server(2); run lead()
  };
end:
  do
  :: atomic {
       complete[record] ->
#ifndef NO_WITNESS
       goal(names[record] == ALL, "reached: three servers are proved dead\n");
#endif
       goal(names[record] == 0, "reached: the only server has struck its name\n");
       goal(!has(names[record] | left, 0), "reached: a removed server needs no proof\n");
       replaced = true; survivors = servers & ~dead & ~left;
       holds = 1; grantor = OLD; /* The old cluster may have been granting until this moment. */
#ifndef NO_GRACE
       grace = 1;
#endif
       committed = 0; latest = 0; leader = 0; endAdding(); endBeat(); drop(late); drop(record)
     }
  :: d_step { survivors != 0 && beaten -> grantFor(OLD, 1) }
  :: d_step { replaced && grace == 0 -> grantFor(NEW, 1) }
  :: d_step { replaced -> down(holds); down(grace) }
  od
}
