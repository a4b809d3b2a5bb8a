package sqlfence

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"hash/fnv"
	"strings"
)

// A process of release v0.0.1 does not read the floor. After Prune has removed a row, it would
// insert any fence for that key. So the database checks the floor for it, in a trigger. The trigger
// runs after the insert for the same reason as checkFloor, and only for rows with admitted_at = 0.
//
// admitted_at = 1 in the floor's row records that the trigger exists or is not needed. The catalog
// cannot tell, because MySQL hides triggers from an account that may not create them.

// requireTrigger adds the trigger if release v0.0.1 has created the table or one of its rows. It
// reports whether the floor's row records the trigger. Other tables get none, because a trigger has
// a cost: it waits for all open transactions, and in MySQL it fails once its creator's account is
// gone.
func (t Table) requireTrigger(ctx context.Context, db *sql.DB) (recorded bool, err error) {
	isFloor := t.key() + " = " + t.floorKey()
	recorded, err = t.hasRow(ctx, db, isFloor+" AND admitted_at <> 0")
	if recorded || err != nil {
		return recorded, err
	}
	if _, err := db.ExecContext(ctx, t.InsertFloorSQL()); err != nil {
		return false, err
	}
	if usedByOldRelease, err := t.hasRow(ctx, db, "admitted_at = 0 AND (admissions > 1 OR NOT "+isFloor+")"); !usedByOldRelease {
		return false, err
	}
	statements := t.triggerSQL()
	record := "UPDATE " + t.name + " SET admitted_at = 1 WHERE " + isFloor
	for _, statement := range statements {
		if err := t.alter(ctx, db, statement); t.isRefusal(err) {
			return false, fmt.Errorf("processes of an earlier release need a trigger to reject pruned fences: %w; "+
				"run this migration, or only its last statement if no such process is left:%s", err, lines(append(statements, record)))
		} else if err != nil {
			return false, err
		}
	}
	_, err = db.ExecContext(ctx, record)
	return err == nil, err
}

func (t Table) hasRow(ctx context.Context, db *sql.DB, where string) (bool, error) {
	err := db.QueryRowContext(ctx, "SELECT 1 FROM "+t.name+" WHERE "+where+" LIMIT 1").Scan(new(int))
	if errors.Is(err, sql.ErrNoRows) {
		return false, nil
	}
	return err == nil, err
}

// triggerSQL returns the statements that create the trigger if it is missing. The trigger reads the
// floor as readFloor does.
func (t Table) triggerSQL() []string {
	const message = "'stale fence: Prune has removed a greater fence; take the lock again'"
	split := strings.IndexByte(t.name, '.') + 1
	schema, table := t.name[:split], t.name[split:]
	unchecked := "NEW.admitted_at = 0 AND NEW." + t.key() + " <> " + t.floorKey()
	if t.dialect == Postgres { // all tables of a schema share the function
		function := schema + "distlock_check_floor()"
		return []string{
			t.unlessPresent("CREATE FUNCTION " + function + " RETURNS trigger LANGUAGE plpgsql AS $body$ DECLARE kept BIGINT; BEGIN" +
				" EXECUTE format($query$WITH fresh AS (" + refreshFloor("%1$s") + ") SELECT fence FROM %1$s WHERE key = ''$query$, TG_RELID::regclass) INTO kept;" +
				" IF NEW.fence < kept THEN RAISE " + message + "; END IF; RETURN NULL; END $body$"),
			// CREATE TRIGGER would wait for its lock before it checks the right.
			t.unlessPresent("IF NOT has_table_privilege('" + t.name + "', 'TRIGGER') THEN RAISE insufficient_privilege; END IF;" +
				" CREATE TRIGGER distlock_floor AFTER INSERT ON " + t.name + " FOR EACH ROW WHEN (" + unchecked + ") EXECUTE PROCEDURE " + function),
		}
	}
	// The name must be unique in the schema, and the table's name may already have the full length.
	hash := fnv.New64a()
	_, _ = hash.Write([]byte(table))
	create := fmt.Sprintf("CREATE TRIGGER IF NOT EXISTS %sdistlock_floor_%x AFTER INSERT ON ", schema, hash.Sum64())
	floor := "SELECT fence FROM " + table + " WHERE " + t.key() + " = " + t.floorKey()
	if t.dialect == MySQL {
		return []string{create + t.name + " FOR EACH ROW IF " + unchecked + " THEN IF NEW.fence < (" + floor + " LOCK IN SHARE MODE)" +
			" THEN SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = " + message + "; END IF; END IF"}
	}
	return []string{create + table + " WHEN " + unchecked + " AND NEW.fence < (" + floor + ") BEGIN SELECT RAISE(ABORT, " + message + "); END"}
}
