/* Checks a rolling update that switches the processes to new credentials, which may lack write
   access to the witness. A new process only gets a role after one of its swaps returns without an
   error. That trial swap expects a version that a heartbeat has already replaced, so it changes
   nothing.

   The update stops an old server each time a new one gets its role.

   Search bounds: three servers. */
#include "witness.h"

#define SERVERS 3

bit mayWrite;  /* the new credentials have write access */
byte updated;  /* the number of servers that use them */
bit hasRead;
bit outdated;  /* a heartbeat replaced the version that the new process read */
bit proven;
bit disturbed; /* the record's version differs from the one the leader knows */

/* writerStays: A rolling update always leaves a server that can write the record.
   beatSucceeds: A new process's trial swap never makes a heartbeat fail. */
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
