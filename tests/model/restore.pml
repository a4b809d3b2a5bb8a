/* Checks that a detached lock excludes others through a takeover. The next cluster waits out a short
   lock, and restores a long one from its page.

   One holder acquires a key, and may renew or unlock it. It ignores the loss of its session, and
   works until the latest expiry that it has learned of. The leader can change and the cluster can
   fail at any moment, even during a grace period. A rival, detached or not, gets the key whenever
   the cluster considers it free.

   The holder learns of a short lock under a permit: the leader's reply that the record's short is
   large enough, which is good for a limited time. It learns of a long lock once the page covers it.

   With DELETED, a takeover may find no record. With NO_WITNESS, there never is one, and SURVIVES
   then lifts the limit on durations. With DELETED or SURVIVES, a survivor reports the lock.

   Search bounds: one key; two short durations, or one long one; any number of terms and takeovers.

   Differences from the library:
   - A cooldown is just a part of the lock's duration.
   - Clocks run at the same rate, so a leader keeps short for exactly as long as a permit lasts.
   - The next cluster deducts all the time that has passed. The library may deduct less.
   - A deposed leader's writes have no effect. pages.pml checks those races. */
#include "witness.h"

#define ORDINARY 1 /* SessionTTL, and therefore the shortest grace period */
#define SHORTER  2
#define SHORT    4
#define LONG     5
#define PERMIT   2

bit isLong;     /* whether this run uses long locks */
byte committed; /* ticks until the lock expires in the current cluster */
byte duration;  /* what it was last set to */
byte works;     /* ticks for which the holder goes on working */
byte untold;    /* the same, for an expiry that is committed but waits for the witness */

byte recorded;       /* the record's short */
byte kept, keptFor;  /* the short that the leader keeps, and for how many more ticks */
byte acknowledged;   /* the leader knows that the record's short is at least this */
byte beat, beatSays; /* the heartbeat's state, and its short */
byte call, callFor;  /* the state of the holder's call for a permit, and the short that it asks for */
byte callLeft;       /* ticks for which that permit would still be good */
byte permit, permitLeft;
byte deposedKnows;   /* DEPOSED_ANSWERS only: the previous leader's value of acknowledged */

#define IDLE     0
#define BEGUN    1
#define SENT     2
#define ANSWERED 3

/* A copy of a long lock is the number of ticks that remain, or RENEWING: the full duration, counting
   from the takeover. */
#define RENEWING (LONG + 1)
byte page, writes;
bit writing;
byte stored; /* what the leader knows that the page has */

bit inGrace, restored = true;
byte grace;        /* ticks until the grace period may end */
byte inherited;    /* what remains of the page's copy */
bit intact = true; /* the record says that it accounts for all locks */
byte report;       /* the state of the survivor's report */
byte oldCopy;      /* ticks that an unlocked lock has left in a survivor's old copy of the log */
bit staysFree = true; /* property: intact pages never let an unlocked lock return */

#define age(copy) copy = (copy > 0 && copy != RENEWING -> copy - 1 : copy)
#define held      (committed > 0 && !isLong -> duration : 0)
#define demanded  (keptFor > 0 -> kept : 0)

#if defined(TELLS_AT_ONCE) || defined(NO_WITNESS)
#define mayTell true
#elif defined(ANY_SHORT_COVERS)
#define mayTell (isLong -> stored >= untold : permit > 0)
#else
#define mayTell (isLong -> stored >= untold : permit >= duration)
#endif

inline tell() { works = max(works, untold); untold = 0 }
inline hangUp() { call = IDLE; callFor = 0; callLeft = 0 }

/* A renewal only ever postpones the expiry. */
inline commit(time) {
  duration = time; committed = time; untold = time; oldCopy = 0;
  goal(isLong && works > 0 && stored == RENEWING, "reached: a renewal without a write\n");
  goal(!isLong && permit >= time, "reached: a short lock without a call\n")
}

inline newTerm() {
  beat = IDLE; beatSays = 0; acknowledged = 0; writing = false; writes = 0; stored = 0;
#ifdef FORGETS_SHORT
  kept = 0;
#else
  kept = recorded;
#endif
  keptFor = (kept > 0 -> PERMIT : 0)
}

inline takeOver() {
  inGrace = true; restored = false; report = IDLE; committed = 0;
#ifndef ANY_CLUSTER_ANSWERS
  untold = 0; duration = 0;
#endif
#ifndef PERMIT_OUTLASTS_CLUSTER
  permit = 0; permitLeft = 0; hangUp();
#endif
#ifdef NO_SHORT_GRACE
  grace = ORDINARY;
#else
  grace = max(ORDINARY, recorded);
#endif
  inherited = min(page, LONG);
  newTerm()
}

init {
#ifdef NO_WITNESS
  intact = false;
#endif
  if
  :: isLong = false
  :: isLong = true
  fi;
end:
  do
  /* The holder. */
#if defined(NO_WITNESS) && !defined(SURVIVES) && !defined(ACCEPTS_ANY)
  :: d_step { !inGrace -> committed = ORDINARY; untold = ORDINARY }
#elif defined(NO_WITNESS)
  :: d_step { !inGrace -> committed = LONG; untold = LONG }
#else
  :: d_step { !inGrace && isLong -> commit(LONG) }
  :: d_step { !inGrace && !isLong -> commit(SHORT) }
  :: d_step { !inGrace && !isLong && committed <= SHORTER -> commit(SHORTER) }
#endif
  :: d_step { untold > 0 && mayTell -> tell() }
  :: d_step { /* Unlock, with the write that it waits for. */
       !inGrace && isLong && committed > 0 && !writing ->
       oldCopy = committed; committed = 0; works = 0; untold = 0; page = 0; stored = 0
     }

#ifndef NO_WITNESS
  /* A call for a permit. */
  :: d_step { !isLong && untold > 0 && call == IDLE -> call = SENT; callFor = duration; callLeft = PERMIT }
  :: d_step { /* The leader commits a barrier. */
       call == SENT ->
       kept = max(demanded, callFor); keptFor = PERMIT;
       call = (acknowledged >= callFor -> ANSWERED : SENT)
     }
  :: d_step {
       call == ANSWERED ->
#ifdef PERMIT_FROM_REPLY
       callLeft = PERMIT;
#endif
       if
       :: callLeft > 0 -> permit = callFor; permitLeft = callLeft
       :: else
       fi;
       hangUp()
     }
#ifdef DEPOSED_ANSWERS
  :: d_step { call == SENT && deposedKnows >= callFor -> call = ANSWERED }
#endif

  /* A heartbeat. The leader checks what it has to keep, and only then looks at the held locks. */
#if defined(VIEWS_FIRST)
  :: d_step { !isLong && beat == IDLE -> beat = BEGUN; beatSays = held }
#elif defined(LOWERS_IN_PERMIT)
  :: d_step { !isLong && beat == IDLE -> beat = BEGUN }
#else
  :: d_step { !isLong && beat == IDLE -> beat = BEGUN; beatSays = demanded }
#endif
  :: d_step {
       beat == BEGUN -> beat = SENT;
#ifndef LOWERS_IN_PERMIT
       beatSays = max(beatSays, demanded);
#endif
#if !defined(VIEWS_FIRST) && !defined(LOWERS_WHILE_HELD)
       beatSays = max(beatSays, held);
#endif
#ifndef LOWERS_IN_GRACE
       beatSays = max(beatSays, (inGrace -> recorded : 0));
#endif
#ifndef LOWERS_ON_REPLY
       acknowledged = min(acknowledged, beatSays)
#endif
     }
  :: d_step {
       beat == SENT ->
       goal(beatSays < recorded, "reached: a lower short\n");
       recorded = beatSays; acknowledged = beatSays; beat = IDLE; beatSays = 0
     }

  /* A page write. */
  :: d_step { isLong && restored && !writing && committed > 0 -> writing = true; writes = RENEWING }
  :: d_step {
       isLong && restored && !writing -> writing = true; writes = committed;
#ifndef TIMED_ON_REPLY
       stored = min(stored, writes)
#endif
     }
  :: d_step { writing -> page = writes; stored = writes; writing = false; writes = 0 }
  :: d_step {
#ifdef INTACT_UNSTORED
       !intact && !inGrace ->
#else
       !intact && !inGrace && (isLong -> stored >= committed : acknowledged >= held) ->
#endif
       intact = true; oldCopy = 0
     }

  :: d_step { /* An election. */
#ifdef DEPOSED_ANSWERS
       deposedKnows = acknowledged;
#endif
       newTerm()
     }
#endif

  /* The next cluster. */
  :: d_step { takeOver() }
#ifdef DELETED
  :: d_step { recorded = 0; page = 0; intact = false; takeOver() }
#endif
  :: d_step {
       !restored -> restored = true;
#ifndef SKIPS_RESTORE
       committed = max(committed, inherited);
#endif
#ifdef BELIEVES_SURVIVOR
       committed = max(committed, oldCopy);
#endif
       require(staysFree, !intact || oldCopy == 0 || committed == 0);
       inherited = 0
     }
#if (defined(DELETED) || defined(SURVIVES)) && !defined(NO_RESTATE)
  :: d_step { inGrace && !intact && report == IDLE -> report = BEGUN }
  :: d_step {
       inGrace && report == BEGUN -> report = ANSWERED;
       committed = max(committed, works); duration = max(duration, (isLong -> 0 : works))
     }
#ifdef ENDS_IN_REPORT
#define reported (intact || report != IDLE)
#else
#define reported (report == ANSWERED || intact && report == IDLE)
#endif
#else
#define reported true
#endif
  :: d_step { inGrace && grace == 0 && restored && reported -> inGrace = false; report = IDLE }
  :: d_step {
       !inGrace && committed == 0 ->
       printf("reached: the rival gets the key\n");
       require(oneHolder, works == 0)
     }

  :: d_step {
       down(committed); down(works); down(untold); down(grace); down(inherited); down(oldCopy);
       down(keptFor); down(callLeft); down(permitLeft);
#ifdef RENEWING_FROM_WRITE
       page = min(page, LONG);
#endif
       age(page); age(writes); age(stored);
       kept = demanded; permit = (permitLeft > 0 -> permit : 0);
       duration = (committed > 0 || untold > 0 -> duration : 0)
     }
  od
}
