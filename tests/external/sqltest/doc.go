// Package sqltest tests SQLGuard on real databases: PostgreSQL with pgx, MariaDB with
// go-sql-driver/mysql and SQLite with modernc.org/sqlite. It is a separate module, so that the
// library depends on no driver.
package sqltest
