package sqlfence

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"hash/fnv"
	"strings"
)

// Prune deletes the rows of unused keys, and keeps the greatest deleted fence as the floor. Admit
// compares the fence of each new row with that floor (checkFloor), so a stale holder is still
// rejected. But a process of release v0.0.1 may share the table, and it knows no floor. For
// example, Prune deletes a row with fence 9, and a paused holder of that release then inserts the
// same key with fence 7. Its stale write would commit.
//
// So before Prune deletes anything from a table that v0.0.1 has used, it creates a trigger with
// which the database compares those inserts with the floor. The trigger recognizes them by
// admitted_at = 0, because v0.0.1 does not set that column. It runs after the insert, because only
// then does the floor cover every deleted row of the key (see checkFloor).
//
// Other tables get no trigger, because it has two costs. Its creation waits for all open
// transactions, and in MySQL it fails once the account that has created it is gone.

// staleFenceMessage is the SQL literal of the error with which the trigger rejects an insert.
const staleFenceMessage = "'stale fence: Prune has removed a greater fence; take the lock again'"

// ensureTrigger creates the trigger if the table needs one and lacks it. isProtected reports that
// the table has the flag of setProtectedSQL. It is false if release v0.0.1 has not used the table,
// so the next call looks again.
func (t Table) ensureTrigger(ctx context.Context, db *sql.DB) (isProtected bool, err error) {
	isProtected, err = t.hasRow(ctx, db, t.isFloorRow()+" AND admitted_at <> 0")
	if err != nil || isProtected {
		return isProtected, err
	}
	// The floor's row must exist, because the next check reads it, and the flag is stored in it.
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

// wasUsedByOldRelease reports whether the table has one of the two traces of release v0.0.1:
//
//   - The row of a key has admitted_at = 0, so that release has inserted it.
//   - The floor's row has admissions > 1, so that release has created the table (see addedColumns).
func (t Table) wasUsedByOldRelease(ctx context.Context, db *sql.DB) (bool, error) {
	return t.hasRow(ctx, db, "admitted_at = 0 AND (admissions > 1 OR NOT "+t.isFloorRow()+")")
}

// createTrigger creates the trigger, and then sets the flag of setProtectedSQL. If the database
// refuses the trigger, the error has all statements, so that an administrator can run them.
func (t Table) createTrigger(ctx context.Context, db *sql.DB) error {
	statements := t.triggerSQL()
	for _, statement := range statements {
		err := t.alter(ctx, db, statement)
		if t.isRefusal(err) {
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

// setProtectedSQL returns the statement that flags the table as safe to prune: the trigger exists,
// or an administrator knows that no process of release v0.0.1 is left. The flag is admitted_at = 1
// in the floor's row, which has no other use for that column. The database's catalog cannot replace
// the flag, because MySQL hides triggers from an account that may not create them.
func (t Table) setProtectedSQL() string {
	return "UPDATE " + t.name + " SET admitted_at = 1 WHERE " + t.isFloorRow()
}

// isFloorRow returns the SQL condition that selects the floor's row.
func (t Table) isFloorRow() string { return t.key() + " = " + t.floorKey() }

// hasRow reports whether some row meets the SQL condition where.
func (t Table) hasRow(ctx context.Context, db *sql.DB, where string) (bool, error) {
	err := db.QueryRowContext(ctx, "SELECT 1 FROM "+t.name+" WHERE "+where+" LIMIT 1").Scan(new(int))
	if errors.Is(err, sql.ErrNoRows) {
		return false, nil
	}
	return err == nil, err
}

// triggerSQL returns the statements that create the trigger if it is missing. In each dialect the
// trigger reads the floor as readFloor does, so it never sees an outdated one.
func (t Table) triggerSQL() []string {
	switch t.dialect {
	case Postgres:
		return []string{t.postgresFunctionSQL(), t.postgresTriggerSQL()}
	case MySQL:
		return []string{t.mysqlTriggerSQL()}
	}
	return []string{t.sqliteTriggerSQL()}
}

// postgresFunctionSQL returns the statement that creates the function which the trigger calls. All
// tables of a schema share the function, so it takes the table from TG_RELID. PostgreSQL's format
// puts that name in the place of each %1$s.
func (t Table) postgresFunctionSQL() string {
	readFloor := "WITH fresh AS (" + refreshFloor("%1$s") + ") SELECT fence FROM %1$s WHERE key = ''"
	return t.unlessPresent("CREATE FUNCTION " + t.postgresFunction() + " RETURNS trigger LANGUAGE plpgsql" +
		" AS $body$ DECLARE kept BIGINT; BEGIN" +
		" EXECUTE format($query$" + readFloor + "$query$, TG_RELID::regclass) INTO kept;" +
		" IF NEW.fence < kept THEN RAISE " + staleFenceMessage + "; END IF;" +
		" RETURN NULL;" +
		" END $body$")
}

// postgresTriggerSQL checks the privilege itself, because CREATE TRIGGER would first wait for its
// lock on the table, and only then report that the privilege is missing.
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
	_, table := t.splitName() // SQLite looks for the table in the schema of the trigger
	return "CREATE TRIGGER IF NOT EXISTS " + t.uniqueTriggerName() + " AFTER INSERT ON " + table +
		" WHEN " + t.isOldInsert() + " AND NEW.fence < (" + t.selectFloorInTrigger() + ")" +
		" BEGIN SELECT RAISE(ABORT, " + staleFenceMessage + "); END"
}

// isOldInsert returns the trigger's SQL condition for a row that release v0.0.1 has inserted. The
// floor's row begins with admitted_at = 0 too, so the condition excludes it.
func (t Table) isOldInsert() string {
	return "NEW.admitted_at = 0 AND NEW." + t.key() + " <> " + t.floorKey()
}

// selectFloorInTrigger returns the query of the floor in a trigger of MySQL or SQLite. It names no
// schema, because a trigger runs in its own.
func (t Table) selectFloorInTrigger() string {
	_, table := t.splitName()
	return "SELECT fence FROM " + table + " WHERE " + t.isFloorRow()
}

// uniqueTriggerName returns the trigger's name in MySQL and SQLite, where it must be unique in the
// whole schema. It has a hash of the table's name, because that name may already be as long as a
// name can be.
func (t Table) uniqueTriggerName() string {
	schemaPrefix, table := t.splitName()
	hash := fnv.New64a()
	_, _ = hash.Write([]byte(table))
	return fmt.Sprintf("%sdistlock_floor_%x", schemaPrefix, hash.Sum64())
}

// splitName returns the two quoted parts of the table's name. schemaPrefix ends with the dot, and
// is empty if the name has no schema.
func (t Table) splitName() (schemaPrefix, table string) {
	afterDot := strings.IndexByte(t.name, '.') + 1
	return t.name[:afterDot], t.name[afterDot:]
}
