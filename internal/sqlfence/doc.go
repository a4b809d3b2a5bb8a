// Package sqlfence lets a SQL database reject the writes of a holder that has lost its lock. It has
// the statements that distlock.SQLGuard and contrib/pgxfence share. That module imports this
// package, so keep its path and API compatible.
//
// A table has one row for each key:
//
//	key          the key of the lock
//	fence        the greatest fence that was admitted
//	admissions   how often a fence was admitted; 1 marks a new row
//	admitted_at  when a fence was last admitted, in milliseconds since 1970 by the database's clock
//
// The row with the empty key holds the floor: no row that Prune has removed had a greater fence. A
// key without a row rejects fences below the floor.
//
// Release v0.0.1 knows only key and fence. Its rows have admitted_at = 0 until Prune sets it.
//
// [Witness] has the statements of distlock.SQLWitness, for another table. It shares the names, the
// error codes and the retries.
package sqlfence
