/* A rolling update gives the processes another account, which may be unable to write. A new process
   gets a role only after the witness has answered one of its swaps without an error. That swap has a
   version which a beat has replaced, so it changes nothing.

   The update stops an old server after each new one has got its role.

   The search is bounded: three servers. */
#include "witness.h"

#define SERVERS 3

bit mayWrite;  /* the new account */
byte updated;  /* the number of servers that have it */
bit hasRead;
bit outdated;  /* a beat has replaced the version that the new process has read */
bit proven;
bit disturbed; /* the record has another version than the leader knows */

/* writerStays: A rolling update leaves a server that can write the record.
   beatSucceeds: The trial swap of a new process makes no beat fail. */
bit writerStays = true, beatSucceeds = true;

#ifdef SWAPS_CURRENT
#define maySwap hasRead
#else
#define maySwap outdated
#endif
#ifdef COMPARES_FIRST
#define isError (!mayWrite && !outdated)
#else
#define isError (!mayWrite)
#endif
#ifdef READ_SUFFICES
#define mayServe outdated
#else
#define mayServe proven
#endif

init {
  if :: mayWrite = true :: skip fi;
  do
  :: d_step { hasRead = true; outdated = false }
  :: d_step { require(beatSucceeds, !disturbed); outdated = hasRead }
  :: atomic {
       maySwap && isError ->
#ifdef ERROR_SUFFICES
       proven = true;
#endif
       printf("reached: the update stalls\n")
     }
  :: d_step { maySwap && !isError -> proven = true; disturbed = disturbed || !outdated }
  :: atomic {
       mayServe && updated < SERVERS ->
       updated++; hasRead = false; outdated = false; proven = false;
       goal(updated == SERVERS, "reached: the update completes\n");
       require(writerStays, mayWrite || updated < SERVERS)
     }
  od
}
