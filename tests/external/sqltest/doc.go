// Package sqltest tests SQLGuard and SQLWitness against real databases: PostgreSQL with pgx,
// MariaDB with go-sql-driver/mysql, and SQLite with modernc.org/sqlite. Driver-specific behavior is
// also tested with lib/pq and bun's pgdriver, and ".ci/external sqlite" adds two more SQLite
// drivers. Under ".ci/databases mysql", the cases named "mariadb" run on MySQL.
package sqltest
