// Package sqltest tests SQLGuard and SQLWitness on real databases: PostgreSQL with pgx, MariaDB
// with go-sql-driver/mysql and SQLite with modernc.org/sqlite. The outages of the witness also run
// with lib/pq. Under ".ci/databases mysql", the cases with the name "mariadb" run on MySQL.
package sqltest
