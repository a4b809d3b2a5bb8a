/* Checks that a detached lock excludes others through a new cluster.

   One holder acquires a key, for a short or a long time, and may renew it for the same time. It
   ignores the loss of its session, and works until the last expiry that it has learned of. The old
   cluster can fail at any moment. In the new one, a rival asks for the key with the same options.

   A heartbeat takes a listing and stores it in a later step. Each listing may or may not have room
   to name the lock. With SURVIVES, there is no witness, and the holder restates the lock instead.

   Search bounds: one key; one takeover; a short lock lasts one tick and a long one three.

   Differences from the library:
   - The library deducts the time for which nothing has run, less a margin for clock skew. Here the
     new cluster counts all durations from its start.
   - The allowance for a stream of new locks works like the one for renewals, and isn't modeled. */
#include "witness.h"

#define SHORT 1
#define LONG  3

byte duration;
byte committed; /* ticks until the lock expires in the old cluster */
byte works;     /* ticks for which the holder goes on working */
byte untold;    /* the same, for an expiry that is committed but waits for the record */

bit listing;                     /* a heartbeat is in flight */
byte listedNamed, listedLong;    /* what it says */
byte recordedNamed, recordedLong;
bit listedSinceCommit;           /* that heartbeat's listing was taken after the latest commit */

#define NONE    0
#define WANTED  1 /* the next listing will have the allowance */
#define LISTED  2
#define STORED  3
#define LAPSING 4 /* DROPS_AFTER_VIEW only: still in force, but missing from the listing in flight */
byte allowance;

#define OLD      0
#define GRACE    1
#define GRANTING 2
byte phase, standIn, age;
bit restated;

inline tell() { works = max(works, untold); untold = 0 }

#if defined(SURVIVES) || defined(TELLS_AT_ONCE)
#define needsNoRecord true
#elif defined(ALLOWANCE_UNSTORED)
#define needsNoRecord (duration == SHORT || allowance != NONE)
#else
#define needsNoRecord (duration == SHORT || allowance == STORED || allowance == LAPSING)
#endif

#if defined(SURVIVES) || defined(ORDINARY_RIVAL)
#define bound 0
#elif defined(NO_SHORT_BOUND)
#define bound recordedLong
#elif defined(NO_LONG_BOUND)
#define bound (duration == SHORT -> SHORT : 0)
#else
#define bound (duration == SHORT -> SHORT : recordedLong)
#endif

inline commit() {
  committed = duration; untold = duration;
#ifndef EARLIER_LISTING_COUNTS
  listedSinceCommit = false;
#endif
  if
  :: needsNoRecord -> goal(duration == LONG, "reached: a long expiry without a wait\n"); tell()
  :: else
  fi
}

inline list(into) {
  listing = true; listedSinceCommit = true;
  allowance = (allowance == WANTED -> LISTED : allowance);
  into = (committed > 0 && (allowance == LISTED || allowance == STORED) -> duration : committed)
}

init {
  if
  :: duration = SHORT
  :: duration = LONG
  fi;
end:
  do
  :: d_step { phase == OLD && committed == 0 && works == 0 && allowance == NONE -> commit() }
  :: d_step { /* A renewal. */
       phase == OLD && committed > 0 && untold == 0 ->
       allowance = (allowance == NONE -> WANTED : allowance);
       commit()
     }
#ifndef SURVIVES
  :: d_step { phase == OLD && !listing -> list(listedNamed) }
  :: d_step { phase == OLD && !listing -> list(listedLong) }
#ifdef DROPS_AFTER_VIEW
  :: d_step { phase == OLD && !listing && allowance == STORED -> allowance = LAPSING; list(listedNamed) }
#else
  :: d_step { phase == OLD && !listing && allowance != NONE -> allowance = NONE; list(listedNamed) }
#endif
  :: d_step {
       phase == OLD && listing ->
       recordedNamed = listedNamed; recordedLong = listedLong;
       listing = false; listedNamed = 0; listedLong = 0;
       allowance = (allowance == LISTED -> STORED : (allowance == LAPSING -> NONE : allowance));
       if
       :: listedSinceCommit -> tell()
       :: else
       fi
     }
#endif
  :: d_step {
       phase == OLD -> phase = GRACE; untold = 0;
#ifndef IGNORES_NAMED
       standIn = recordedNamed
#endif
     }
#if defined(SURVIVES) && !defined(NO_RESTATE)
  :: d_step { phase == GRACE && !restated -> standIn = max(standIn, works); restated = true }
  :: d_step { phase == GRACE && restated -> phase = GRANTING }
#else
  :: d_step { phase == GRACE -> phase = GRANTING }
#endif
  :: d_step {
       phase == GRANTING && standIn == 0 && age >= min(duration, bound) ->
       goal(duration == LONG, "reached: the rival gets the key\n");
       oneHolder = (works == 0); assert(oneHolder)
     }
  :: d_step {
       down(committed); down(works); down(untold); down(standIn);
       age = (phase == OLD -> 0 : min(age + 1, LONG))
     }
  od
}
