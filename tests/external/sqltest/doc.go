// Package sqltest tests SQLGuard and SQLWitness on real databases: PostgreSQL with pgx, MariaDB
// with go-sql-driver/mysql and SQLite with modernc.org/sqlite.
package sqltest
