package sqlfence

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"hash/fnv"
	"strings"
)

// Prune deletes the rows of unused keys, and keeps the highest deleted token as the floor. Admit
// compares each new row's token with that floor (checkFloor), so a stale holder is still rejected.
// However, the table may be shared with a process running release v0.0.1, which doesn't know about
// the floor. Suppose Prune deletes a row with token 9, and a paused v0.0.1 holder then inserts the
// same key with token 7. Its stale write would commit.
//
// To prevent this, before Prune deletes anything from a table that v0.0.1 has used, it creates a
// trigger that checks those inserts against the floor. The trigger recognizes them by admitted_at =
// 0, because v0.0.1 doesn't set that column. It runs after the insert, because only then does the
// floor cover every deleted row for the key (see checkFloor).
//
// Other tables don't get the trigger, because it has two costs. Creating it waits for all open
// transactions, and in MySQL it starts failing if the account that created it is dropped.

// staleFenceMessage is the error message, as a SQL literal, with which the trigger rejects an
// insert.
const staleFenceMessage = "'stale fence: Prune has removed a greater fence; take the lock again'"

// ensureTrigger creates the trigger if the table needs one and doesn't have it. isProtected reports
// whether the table is flagged as safe to prune (see setProtectedSQL). A table that release v0.0.1
// hasn't used isn't flagged, so the next call checks again.
func (t Table) ensureTrigger(ctx context.Context, db *sql.DB) (isProtected bool, err error) {
	isProtected, err = t.hasRow(ctx, db, t.isFloorRow()+" AND admitted_at <> 0")
	if err != nil || isProtected {
		return isProtected, err
	}
	// Make sure that the floor row exists. wasUsedByOldRelease reads it, and it stores the flag that
	// marks the table as protected.
	if _, err := db.ExecContext(ctx, t.InsertFloorSQL()); err != nil {
		return false, err
	}
	needsTrigger, err := t.wasUsedByOldRelease(ctx, db)
	if err != nil || !needsTrigger {
		return false, err
	}
	if err := t.createTrigger(ctx, db); err != nil {
		return false, err
	}
	return true, nil
}

// wasUsedByOldRelease reports whether release v0.0.1 has used the table. There are two signs:
//
//   - A key's row has admitted_at = 0, which means that v0.0.1 inserted the row.
//   - The floor row has admissions > 1, which means that v0.0.1 created the table (see
//     addedColumns).
func (t Table) wasUsedByOldRelease(ctx context.Context, db *sql.DB) (bool, error) {
	return t.hasRow(ctx, db, "admitted_at = 0 AND (admissions > 1 OR NOT "+t.isFloorRow()+")")
}

// createTrigger creates the trigger and then marks the table as protected. If the database doesn't
// allow the trigger, the error includes all the statements so that an administrator can run them.
func (t Table) createTrigger(ctx context.Context, db *sql.DB) error {
	statements := t.triggerSQL()
	for _, statement := range statements {
		err := t.alter(ctx, db, statement)
		if t.isDenied(err) {
			migration := lines(append(statements, t.setProtectedSQL()))
			return fmt.Errorf("processes running an older release need a trigger to reject pruned tokens: %w; "+
				"run this migration, or only its last statement if none are still running:%s", err, migration)
		}
		if err != nil {
			return err
		}
	}
	_, err := db.ExecContext(ctx, t.setProtectedSQL())
	return err
}

// setProtectedSQL returns the statement that flags the table as safe to prune, meaning that the
// trigger exists or an administrator knows that no v0.0.1 process is left. The flag is admitted_at
// = 1 in the floor row, which has no other use for that column. We can't query the catalog instead,
// because MySQL hides triggers from accounts that can't create them.
func (t Table) setProtectedSQL() string {
	return "UPDATE " + t.name + " SET admitted_at = 1 WHERE " + t.isFloorRow()
}

// isFloorRow returns the SQL condition that selects the floor row.
func (t Table) isFloorRow() string { return t.key() + " = " + t.floorKey() }

// hasRow reports whether any row matches the SQL condition where.
func (t Table) hasRow(ctx context.Context, db *sql.DB, where string) (bool, error) {
	err := db.QueryRowContext(ctx, "SELECT 1 FROM "+t.name+" WHERE "+where+" LIMIT 1").Scan(new(int))
	if errors.Is(err, sql.ErrNoRows) {
		return false, nil
	}
	return err == nil, err
}

// triggerSQL returns the statements that create the trigger if it is missing. In every dialect, the
// trigger reads the floor the same way as readFloor, so it never sees a stale value.
func (t Table) triggerSQL() []string {
	switch t.dialect {
	case Postgres:
		return []string{t.postgresFunctionSQL(), t.postgresTriggerSQL()}
	case MySQL:
		return []string{t.mysqlTriggerSQL()}
	}
	return []string{t.sqliteTriggerSQL()}
}

// postgresFunctionSQL returns the statement that creates the trigger's function. All tables in a
// schema share the function, so it gets the table from TG_RELID, which PostgreSQL's format
// substitutes for each %1$s.
func (t Table) postgresFunctionSQL() string {
	readFloor := "WITH fresh AS (" + refreshFloor("%1$s") + ") SELECT fence FROM %1$s WHERE key = ''"
	return t.unlessPresent("CREATE FUNCTION " + t.postgresFunction() + " RETURNS trigger LANGUAGE plpgsql" +
		" AS $body$ DECLARE kept BIGINT; BEGIN" +
		" EXECUTE format($query$" + readFloor + "$query$, TG_RELID::regclass) INTO kept;" +
		" IF NEW.fence < kept THEN RAISE " + staleFenceMessage + "; END IF;" +
		" RETURN NULL;" +
		" END $body$")
}

// postgresTriggerSQL returns the statement that creates the trigger. It checks for the TRIGGER
// privilege up front, because CREATE TRIGGER would wait for its table lock before reporting that
// the privilege is missing.
func (t Table) postgresTriggerSQL() string {
	return t.unlessPresent("IF NOT has_table_privilege('" + t.name + "', 'TRIGGER') THEN RAISE insufficient_privilege; END IF;" +
		" CREATE TRIGGER distlock_floor AFTER INSERT ON " + t.name +
		" FOR EACH ROW WHEN (" + t.isOldInsert() + ")" +
		" EXECUTE PROCEDURE " + t.postgresFunction())
}

func (t Table) postgresFunction() string {
	schemaPrefix, _ := t.splitName()
	return schemaPrefix + "distlock_check_floor()"
}

func (t Table) mysqlTriggerSQL() string {
	return "CREATE TRIGGER IF NOT EXISTS " + t.uniqueTriggerName() + " AFTER INSERT ON " + t.name +
		" FOR EACH ROW IF " + t.isOldInsert() + " THEN" +
		" IF NEW.fence < (" + t.selectFloorInTrigger() + " LOCK IN SHARE MODE)" +
		" THEN SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = " + staleFenceMessage + "; END IF;" +
		" END IF"
}

func (t Table) sqliteTriggerSQL() string {
	_, table := t.splitName() // SQLite resolves the table in the trigger's schema
	return "CREATE TRIGGER IF NOT EXISTS " + t.uniqueTriggerName() + " AFTER INSERT ON " + table +
		" WHEN " + t.isOldInsert() + " AND NEW.fence < (" + t.selectFloorInTrigger() + ")" +
		" BEGIN SELECT RAISE(ABORT, " + staleFenceMessage + "); END"
}

// isOldInsert returns the trigger's SQL condition for a row inserted by release v0.0.1. The floor
// row also starts out with admitted_at = 0, so the condition excludes it.
func (t Table) isOldInsert() string {
	return "NEW.admitted_at = 0 AND NEW." + t.key() + " <> " + t.floorKey()
}

// selectFloorInTrigger returns the floor query for a MySQL or SQLite trigger. The table name is
// unqualified, because a trigger runs in its own schema.
func (t Table) selectFloorInTrigger() string {
	_, table := t.splitName()
	return "SELECT fence FROM " + table + " WHERE " + t.isFloorRow()
}

// uniqueTriggerName returns the trigger's name in MySQL and SQLite, where it must be unique within
// the schema. It uses a hash of the table name, which may already be at the maximum length.
func (t Table) uniqueTriggerName() string {
	schemaPrefix, table := t.splitName()
	hash := fnv.New64a()
	_, _ = hash.Write([]byte(table))
	return fmt.Sprintf("%sdistlock_floor_%x", schemaPrefix, hash.Sum64())
}

// splitName returns the two quoted parts of the table name. schemaPrefix includes the trailing dot,
// and is empty if the name has no schema.
func (t Table) splitName() (schemaPrefix, table string) {
	afterDot := strings.IndexByte(t.name, '.') + 1
	return t.name[:afterDot], t.name[afterDot:]
}
