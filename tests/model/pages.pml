/* Checks that the pages cover a long detached lock while leaders race over them.

   One holder acquires, extends, shortens and unlocks a lock. It commits each change, and asks any
   leader to store it. An expiry is just a rank here, and restore.pml adds time. The higher rank also
   stands for the copy of a renewed lock, which covers more than a timed one.

   A new term starts with an election or a takeover. The deposed leader can't commit a barrier, but
   goes on with everything else: it loads and writes pages, its heartbeat may land, and it replies.
   A takeover may find that a page was deleted.

   The log doesn't say which page has a lock, so each term finds out by loading the pages. With
   TWO_PAGES, a lock can therefore be in both: a deposed leader's write lands in one page, after its
   successor has found the lock nowhere and chosen the other.

   Search bounds: one lock; any number of terms and takeovers, but only one deposed leader at a time.
   With TWO_PAGES, both pages are always counted, the lock has one rank and is never unlocked, and
   only the writes in flight remain of a deposed leader.

   Differences from the library:
   - A barrier only commits while the term leads and no takeover has happened. lease.pml and
     takeover.pml check that the lease ensures the latter.
   - A leader may write any page and lower the count whenever the rules allow it, and may choose a
     page for the lock before it has loaded them all.
   - A page is only deleted while no write is in flight. Otherwise a deposed leader's first write of
     that page could create it again, without the lock.
   - A write that has timed out doesn't overlap with the same term's next one. */
#include "witness.h"

#ifdef TWO_PAGES
#define PAGES 2
#define RANKS 1
#else
#define PAGES 1
#define RANKS 2
#endif
#define ALL      (only(PAGES) - 1)
#define first(n) (only(n) - 1) /* the set of the first n pages */
#define MISSING  3

byte committed; /* the lock's rank in the current cluster; 0 if there is no lock */
byte relies;    /* the rank that the holder has learned of */
byte untold;    /* the rank of its latest change, while it waits for a reply */
bit askable;    /* that change was committed by the current cluster */

byte count;       /* the record's number of pages */
byte page[PAGES]; /* the rank of each page's copy */
bit restored = true;
byte found;       /* the highest rank that the restoring term has loaded */

/* The rest is per term. Term 0 leads, and term 1 is deposed. */
bit alive[2];
byte view[2];    /* the lock's rank in the term's state */
bit asked[2];    /* the holder has asked, and a barrier has committed since */
bit hasBeaten[2];
byte counted[2]; /* the term knows that the record counts at least this many pages */
byte unseen[2];  /* the pages that its first heartbeat counted, and that it hasn't loaded */
byte home[2];    /* the pages in which it keeps the lock */
bit beating[2];  /* a heartbeat is in flight, and the record still has the version that it read */
byte beatSays[2];

/* What a term knows about a page. */
#define UNKNOWN  0
#define LOADED   1
#define WRITABLE 2 /* a barrier has committed since the load */
#define SWAPPING 3
#define WRITTEN  4
#define STORED   5 /* a barrier has committed since the write */
#define at(i, p) ((i) * PAGES + (p))
byte state[2 * PAGES];
byte holding[2 * PAGES]; /* the copy that the term is writing, or has written */
bit current[2 * PAGES];  /* the page still has the version that the term knows */

#define leads(i) (i == 0)

#if defined(NO_BARRIER_AFTER_WRITE)
#define isStored(i, p) (state[at(i, p)] >= WRITTEN)
#elif defined(TRUSTS_LOADED_COPY)
#define isStored(i, p) (state[at(i, p)] == STORED || state[at(i, p)] == WRITABLE)
#else
#define isStored(i, p) (state[at(i, p)] == STORED)
#endif

#ifdef UNCOUNTED_PAGE
#define isCounted(i, p) true
#else
#define isCounted(i, p) (counted[i] > p)
#endif

/* A leader compares the copy with its own state. It isn't told what the change was. */
#define covers(i, p) \
  (has(home[i], p) && isStored(i, p) && isCounted(i, p) && holding[at(i, p)] >= view[i])

#ifdef NO_BARRIER_AFTER_LOAD
#define mayOverwrite(i, p) (state[at(i, p)] != UNKNOWN && state[at(i, p)] != SWAPPING)
#else
#define mayOverwrite(i, p) (state[at(i, p)] == WRITABLE || state[at(i, p)] >= WRITTEN)
#endif

/* A term that is deposed in mid-restore never writes, so the model discards it. */
#ifdef WRITES_IN_RESTORE
#define mayWrite(i) true
#else
#define mayWrite(i) (restored || !leads(i))
#endif

/* The record may stop counting the last page once the leader knows that no lock needs it. */
#ifdef DROPS_COUNT
#define mayLower(i) true
#else
#define mayLower(i) (hasBeaten[i] && restored && unseen[i] == 0 && (view[i] == 0 || home[i] == 0))
#endif

#ifdef COUNT_BEFORE_BEAT
#define knowsCount(i) true
#else
#define knowsCount(i) hasBeaten[i]
#endif

#ifdef MISSING_IS_EMPTY
#define mayLoad(p) true
#else
#define mayLoad(p) (page[p] != MISSING)
#endif

inline forget(i, p) { state[at(i, p)] = UNKNOWN; holding[at(i, p)] = 0; current[at(i, p)] = false }

inline discard(i) {
  alive[i] = false; view[i] = 0; asked[i] = false; hasBeaten[i] = false; counted[i] = 0;
  unseen[i] = 0; home[i] = 0; beating[i] = false; beatSays[i] = 0;
  forget(i, 0); forget(i, PAGES - 1)
}

inline learnCount(i) { hasBeaten[i] = true; counted[i] = count; unseen[i] = first(count) }

inline newTerm() {
  discard(0); alive[0] = true; view[0] = committed; found = 0;
#if defined(TWO_PAGES)
  learnCount(0)
#elif defined(COUNT_BEFORE_BEAT)
  unseen[0] = first(count)
#endif
}

inline carry(p) {
  state[at(1, p)] = state[p]; holding[at(1, p)] = holding[p]; current[at(1, p)] = current[p];
#ifdef TWO_PAGES
  if
  :: state[p] != SWAPPING || !current[p] -> forget(1, p)
  :: else
  fi
#endif
}

inline depose() {
#ifndef TWO_PAGES
  alive[1] = true; view[1] = view[0]; asked[1] = asked[0]; hasBeaten[1] = hasBeaten[0];
  counted[1] = counted[0]; unseen[1] = unseen[0]; home[1] = home[0];
  beating[1] = beating[0]; beatSays[1] = beatSays[0];
#endif
  carry(0); carry(PAGES - 1)
}

inline takeOver() {
  beating[1] = false; beatSays[1] = 0; committed = 0; restored = false;
#ifndef ANY_CLUSTER_ANSWERS
  askable = false;
#endif
  newTerm()
}

inline hangUp() { untold = 0; askable = false; asked[0] = false; asked[1] = false }

inline change(rank) {
  hangUp(); committed = rank; view[0] = rank; relies = min(relies, rank);
  untold = (rank > relies -> rank : 0); askable = (untold > 0);
  home[0] = (rank > 0 -> home[0] : 0)
}

inline confirm(p) {
  state[p] = (state[p] == LOADED -> WRITABLE : (state[p] == WRITTEN -> STORED : state[p]))
}

inline beat(n) {
  beating[0] = true; beatSays[0] = n;
#ifndef UNCOUNTS_ON_REPLY
  counted[0] = min(counted[0], n)
#endif
}

/* The steps of term i on page p. */
proctype writer(bit i; bit p) {
end:
  do
  :: d_step {
       alive[i] && knowsCount(i) && state[at(i, p)] == UNKNOWN && mayLoad(p) ->
       state[at(i, p)] = LOADED; current[at(i, p)] = true;
#ifdef TRUSTS_LOADED_COPY
       holding[at(i, p)] = page[p];
#endif
       if
       :: has(unseen[i], p) && page[p] > 0 && page[p] != MISSING ->
          goal(leads(i) && !restored, "reached: a lock to restore\n");
          found = (leads(i) && !restored -> max(found, page[p]) : found);
#ifdef KEEPS_ONE_COPY
          home[i] = (home[i] == 0 -> only(p) : home[i])
#else
          home[i] = home[i] | only(p)
#endif
       :: else
       fi;
       unseen[i] = unseen[i] & ~only(p)
     }
  :: d_step { /* It chooses this page for the lock. */
#if defined(MOVES)
       alive[i] && view[i] > 0 && unseen[i] == 0 ->
#elif defined(KEEPS_ONE_COPY)
       alive[i] && view[i] > 0 && home[i] == 0 && unseen[i] == 0 ->
#else
       alive[i] && view[i] > 0 && home[i] == 0 && !has(unseen[i], p) ->
#endif
       home[i] = only(p)
     }
#ifdef TWO_PAGES
  :: d_step { /* It gives up the other copy, having stored this one. */
       home[i] == ALL && view[i] > 0 && covers(i, p) ->
       printf("reached: a second copy is dropped\n");
       home[i] = only(p)
     }
#endif
  :: d_step {
       alive[i] && mayOverwrite(i, p) && mayWrite(i) ->
       state[at(i, p)] = SWAPPING; holding[at(i, p)] = (has(home[i], p) -> view[i] : 0)
     }
  :: d_step {
       state[at(i, p)] == SWAPPING && current[at(i, p)] ->
       goal(!leads(i), "reached: a late write\n");
       page[p] = holding[at(i, p)]; state[at(i, p)] = WRITTEN; current[at(1 - i, p)] = false
     }
  :: d_step { /* The swap fails, or its reply is lost. */
       state[at(i, p)] == SWAPPING || state[at(i, p)] == WRITTEN -> forget(i, p)
     }
  :: d_step {
#ifdef NO_BARRIER_FIRST
       alive[i] && untold > 0 && (asked[i] || askable) && covers(i, p) ->
#else
       asked[i] && covers(i, p) ->
#endif
       printf("reached: the holder learns of a change\n");
       relies = untold; hangUp()
     }
  od
}

inline land(i) {
  count = beatSays[i];
  if
  :: hasBeaten[i] -> counted[i] = count
#ifdef COUNT_BEFORE_BEAT
  :: else -> hasBeaten[i] = true; counted[i] = count
#else
  :: else -> learnCount(i)
#endif
  fi;
  beating[0] = false; beating[1] = false; beatSays[0] = 0; beatSays[1] = 0
}

init {
  atomic {
#ifdef TWO_PAGES
    count = PAGES; run writer(0, 1); run writer(1, 1);
#endif
    newTerm(); run writer(0, 0); run writer(1, 0)
  };
end:
  do
#ifdef TWO_PAGES
  :: d_step { restored && relies == 0 -> change(1) }
#else
  :: d_step { restored -> change(1) }
  :: d_step { restored -> change(2) }
  :: d_step { restored -> change(0) }

  /* A heartbeat reads the record and commits an entry before it is sent. */
  :: d_step { !beating[0] -> beat(count) }
  :: d_step { !beating[0] && hasBeaten[0] && state[0] >= WRITTEN -> beat(1) }
  :: d_step { !beating[0] && mayLower(0) -> beat(0) }
  :: d_step { beating[0] -> land(0) }
  :: d_step { beating[1] -> land(1) }
#endif
  :: d_step { confirm(0); confirm(PAGES - 1); asked[0] = askable } /* A barrier. */

  :: d_step { restored -> depose(); newTerm() }
  :: d_step { restored -> depose(); takeOver() }
  :: d_step { newTerm() } /* The leader crashes, and an earlier one may still be running. */
  :: d_step { takeOver() }
#ifndef TWO_PAGES
  :: d_step { count > 0 -> discard(1); page[0] = MISSING; takeOver() }
#endif
  :: d_step { /* The restore commits, and the grace period may end. */
       !restored && knowsCount(0) && unseen[0] == 0 ->
       restored = true; committed = found; view[0] = found; found = 0
     }
  :: d_step { restored && committed < relies -> require(oneHolder, false) } /* A rival. */
  od
}
