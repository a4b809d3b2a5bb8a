/* Checks a process that finds an empty table, while a table of the same name in another schema has
   the record of a running cluster. The process is either one of that cluster's service, with a new
   search path, or a tenant with a secret of its own. It asks the servers in the other record before
   it writes its notice, and again before it starts a cluster.

   The old cluster keeps its own record and lease, so waiting protects nothing, and the model has no
   time.

   Search bounds: one running cluster; one new process, which may restart. */
#include "witness.h"

#define OLD 0
#define NEW 1

#define STARTING 0
#define WAITING  1 /* its table has a notice */
#define LEADING  2
#define STOPPED  3

bit tenant;
bit reachable = true;
bit noticed; /* the new table has a notice */
byte state;

/* tenantStarts: A process with a secret of its own never stops because of a namesake. */
bit tenantStarts = true;

#ifdef ANY_SECRET
#define accepts reachable
#else
#define accepts (reachable && !tenant)
#endif

#ifdef NOT_ASKED
#define findsOwnCluster false
#else
#define findsOwnCluster accepts
#endif

#ifdef ASKED_ONCE
#define findsItAgain false
#else
#define findsItAgain findsOwnCluster
#endif

/* The assumption: a partition has healed by the time that the wait is over. */
#ifdef STAYS_UNREACHABLE
#define mayEndWait true
#else
#define mayEndWait reachable
#endif

inline stop() { require(tenantStarts, !tenant); state = STOPPED }

init {
  if :: tenant = true :: skip fi;
end:
  do
  :: reachable = !reachable
  :: d_step { grantFor(OLD, 1) }
  :: atomic {
       state == STARTING ->
       if
       :: findsOwnCluster -> goal(!noticed, "reached: a stop without a second record\n"); stop()
       :: else -> noticed = true; state = WAITING
       fi
     }
  :: atomic {
       state == WAITING && mayEndWait ->
       if
       :: findsItAgain -> printf("reached: a stop after a partition\n"); stop()
       :: else -> state = LEADING
       fi
     }
  :: state == WAITING || state == STOPPED -> state = STARTING
  :: state == LEADING && tenant -> printf("reached: a tenant grants its own keys\n")
  :: d_step { state == LEADING && !tenant -> grantFor(NEW, 1) }
  od
}
