/* Checks the window between a takeover and the founder's bootstrap. The record that a takeover
   writes is complete, and names the server ID that the founder is about to adopt. Until the founder
   bootstraps, it responds to probes with its old ID, which makes the named server look gone. A
   competitor may then take over, but only if no heartbeat has replaced the one that it read.

   There are two places with one process each. A process is the only server in any cluster that it
   bootstraps.

   Search bounds: two processes; any number of takeovers. */
#include "witness.h"

#define me    _pid
#define other (1 - _pid)
#define own   (me + 1) /* each place's WitnessTimeout and SessionTTL */

#define FREE    0
#define CLAIMED 1 /* the witness applied the process's takeover swap */
#define FOUNDED 2 /* the process adopted the ID named in the record */

byte phase[2], grace[2], lease[2];
bit opened[2];    /* a heartbeat completed the grace period */
bit disproved[2]; /* since reading this heartbeat, the process got a response with a different ID */
bit marked;
byte quiet;

#ifdef NAMES_OLD_ID
#define showsOtherID (cluster[record] != other || phase[other] == FOUNDED)
#else
#define showsOtherID (cluster[record] != other || phase[other] == CLAIMED)
#endif

inline discardResponses() { disproved[0] = false; disproved[1] = false }

active [2] proctype place() {
end:
  do
  :: d_step { phase[me] == FREE && showsOtherID -> disproved[me] = true }
  :: d_step { cluster[record] == EARLIER -> marked = true }
#ifdef MARKS_BY_ANSWER
  :: d_step { disproved[me] -> marked = true }
#endif
#ifdef MARKS_NEXT_ID
  /* The record has the founder's process identity but a different server ID, just as a
     predecessor's entry would. */
  :: d_step { phase[me] == CLAIMED && cluster[record] == me -> marked = true }
#endif
  :: atomic {
       phase[me] == FREE && (marked || disproved[me] || quiet >= wait[record]) ->
       goal(cluster[record] == other && phase[other] == FOUNDED && quiet == 0,
            "reached: a competitor replaces a founder that runs\n");
       goal(own < wait[record] && holds > 0, "reached: a takeover lowers the timeout\n");
       cluster[record] = me; wait[record] = own;
       ttl[record] = max(ttl[record], own);
#ifdef GRANTS_BEFORE_BEAT
       lease[me] = leaseOf(own); opened[me] = true;
#endif
       phase[me] = CLAIMED; grace[me] = ttl[record]; marked = false; quiet = 0; discardResponses()
     }
  :: d_step { phase[me] == CLAIMED -> phase[me] = FOUNDED }
  :: d_step { /* A heartbeat, which preserves the tombstone. */
       phase[me] == FOUNDED && cluster[record] == me ->
#ifndef ANSWER_OUTLASTS_BEAT
       discardResponses();
#endif
       quiet = 0; lease[me] = leaseOf(own); opened[me] = (grace[me] == 0)
     }
  :: atomic {
       phase[me] == FOUNDED && opened[me] && grace[me] == 0 && lease[me] > 0 ->
       goal(grantor == other, "reached: a grant after a takeover\n");
       grantFor(me, own)
     }
  :: d_step { /* The process dies or abandons its cluster. */
       cluster[record] = (cluster[record] == me -> EARLIER : cluster[record]);
       grantor = (grantor == me -> EARLIER : grantor);
       phase[me] = FREE; grace[me] = 0; lease[me] = 0; opened[me] = false; disproved[me] = false
     }
  od
}

active proctype world() {
end:
  do
  :: d_step {
       up(quiet, wait[record]);
       down(holds); down(grace[0]); down(grace[1]); down(lease[0]); down(lease[1])
     }
  od
}
