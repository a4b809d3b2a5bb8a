/* The proof of death: a takeover needs no wait if each server in a complete record is gone.

   No lease ends here, so only the names protect the old cluster. Any server of the configuration
   may be promoted and may become the only voter, so the cluster grants while one of them runs. An
   election includes the first commit of its term, which settles an uncommitted change.

   The named servers die in the step of the takeover, because a server that dies earlier only takes
   fewer steps. Server 0 has founded the cluster by a takeover, whose record names it, and may leave.
   With the switch OLD_BUILD, server 2 has an old build.

   The search is bounded: three servers; one takeover.

   The library differs from this model:
   - The call of Raft that adds a server follows a check of the term, so the process could lose
     and win an election in between. Its next beat names the server then. Here a leader adds a
     server only in the term in which it has named it.
   - A server that leaves marks its name, and later beats keep the mark. Here it strikes its
     name. */
#include "witness.h"

#define OLD 0
#define NEW 1
#define ALL 7

#ifdef OLD_BUILD
#define OLD_BUILDS only(2)
#else
#define OLD_BUILDS 0
#endif

byte committed = only(0), latest = only(0); /* the Raft configuration */
byte leader;
bit witnessed; /* the cluster has committed the flag */
byte left;     /* servers that have given up their lease for good; they may still lead in Raft */

#define leads (has(committed | latest, leader) && !replaced)

/* The leader adds one server at a time. */
#define NONE    0
#define WAITING 1 /* the next snapshot will have the server */
#define LISTED  2 /* the beat under way has it */
#define NAMED   3 /* the leader may add it */
byte pending, stage;

/* The leader's beat. */
#define IDLE     0
#define READ     1
#define PREPARED 2
#define SWAPPING 3
#define SWAPPED  4
byte step;

#define late 2 /* a swap whose call has failed, or whose leader is deposed */
byte names[3];
bit complete[3];
bit current[3]; /* the swap has the version of the record */

bit beaten; /* the witness has stored a beat, without which the cluster grants nothing */
bit replaced;
byte survivors; /* the servers that can grant after the takeover */
byte grace;

/* Only mutants set these. */
byte misjudged;    /* servers that can grant, although an answer seems to prove them gone */
byte acknowledged; /* the names in the last acknowledged beat */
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

/* The leader stops waiting for its beat. A swap that it has sent may still arrive. */
inline abandonBeat() {
  if
#ifdef NO_COMMIT
  :: step == SWAPPING -> /* The leader reads again, and repeats the swap without a commit. */
#else
  :: step == SWAPPING && current[sent] ->
#endif
     names[late] = names[sent]; complete[late] = complete[sent]; current[late] = true
  :: skip
  fi;
  endBeat()
}

/* The record is not complete if one of these servers has an old build. */
#if defined(DESPITE_OLD_BUILD)
#define examined only(leader)
#elif defined(PENDING_BUILD_IGNORED)
#define examined (latest | only(leader))
#else
#define examined (latest | pending | only(leader))
#endif

inline snapshot() {
#ifdef FORGETS_PENDING
  unlisted = (stage == NAMED);
#endif
  names[sent] = latest | (unlisted -> 0 : pending);
  complete[sent] = ((examined & OLD_BUILDS) == 0);
  stage = (stage == WAITING -> LISTED : stage)
}

#if defined(ADDS_UNNAMED)
#define needsNoBeat true
#else
#define needsNoBeat (!witnessed || has(OLD_BUILDS, leader) || acknowledged & pending)
#endif

proctype server(byte i) {
end:
  do
  :: d_step { /* The leader wants to add it. */
       leads && stage == NONE && !has(latest, i) ->
       pending = only(i);
#ifdef PENDING_ONLY_WITH_FLAG
       unlisted = !witnessed;
#endif
       stage = (needsNoBeat -> NAMED : WAITING)
     }
  :: d_step { /* The leader removes it. */
       leads && latest == committed && has(latest, i) && latest != only(i) ->
       latest = latest & ~only(i)
     }
  :: atomic { /* It wins an election. */
       has(committed | latest, i) && !replaced ->
       if
       :: has(latest, i) -> committed = latest
       :: has(committed, i) -> latest = committed
       fi;
       abandonBeat(); endAdding(); leader = i
     }
  :: d_step { /* It gives up its lease, and strikes its name. */
       i == 0 && has(names[record], i) ->
#ifndef STRIKES_EARLY
       left = only(i);
#endif
       names[record] = names[record] & ~only(i); written()
     }
#ifdef NAME_PROVES /* A process in another network has its name and address. */
  :: d_step { has(names[record], i) -> misjudged = only(i) }
#endif
#ifdef ANSWER_BEFORE_READ /* Its process has answered under the server ID that it had before. */
  :: d_step { !witnessed && !has(latest | committed | pending, i) -> misjudged = only(i) }
#endif
#ifdef ANSWERS_BEFORE_STOP /* Its process shows a new server ID, and Raft still runs. */
  :: d_step { has(latest, i) -> misjudged = only(i) }
#endif
#ifdef COMPLETE_IF_DURABLE /* It returns with its directory, on another machine. */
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
  :: d_step { /* The names do not fit. */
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

/* A leader that has left can still add the server that it has named. */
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
#ifndef OLD_BUILD
       goal(names[record] == ALL, "reached: three servers are proved dead\n");
#endif
       goal(names[record] == 0, "reached: the only server has struck its name\n");
       goal(!has(names[record] | left, 0), "reached: a removed server needs no proof\n");
       replaced = true; survivors = servers & ~dead & ~left;
       holds = 1; grantor = OLD; /* The old cluster may have granted until just now. */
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
