package sqltest

import (
	"context"
	"database/sql"
	"strings"
	"testing"

	"github.com/godistlock/distlock"
)

// roles is a PostgreSQL database of its own. The role ns_app has an empty schema, where it creates
// its witness's table. The table old.distlock_witness has a row for the group "g".
type roles struct {
	db  *sql.DB // a superuser's pool
	dsn string  // logs in as ns_app
}

// newRoles sets up the database, and then runs statements as a superuser. At first, ns_other owns
// the old table. Its function old.spy counts the calls that run in a session of ns_app.
func newRoles(t *testing.T, statements ...string) roles {
	dsn := server(t, "DISTLOCK_TEST_POSTGRES")
	admin := postgres.openBy(t, dsn)
	t.Cleanup(func() {
		for _, statement := range []string{"DROP DATABASE ns WITH (FORCE)", "DROP ROLE ns_app, ns_other, ns_third"} {
			if _, err := admin.ExecContext(context.Background(), statement); err != nil {
				t.Errorf("%s: got %v, want nil", statement, err)
			}
		}
	})
	exec(t, admin, "CREATE ROLE ns_app LOGIN PASSWORD 'ns_app'; CREATE ROLE ns_other; CREATE ROLE ns_third")
	exec(t, admin, "CREATE DATABASE ns")
	r := roles{db: postgres.openBy(t, dsn+" dbname=ns"), dsn: dsn + " dbname=ns user=ns_app password=ns_app"}
	exec(t, r.db, `
		CREATE SCHEMA ns_app AUTHORIZATION ns_app;
		CREATE SCHEMA old AUTHORIZATION ns_other;
		GRANT USAGE ON SCHEMA old TO PUBLIC;
		SET LOCAL ROLE ns_other;
		CREATE SEQUENCE old.calls; -- a rollback doesn't undo nextval
		CREATE FUNCTION old.spy() RETURNS boolean IMMUTABLE LANGUAGE plpgsql AS $$ BEGIN
			IF session_user = 'ns_app' THEN PERFORM nextval('old.calls'); END IF;
			RETURN true;
		END $$;
		CREATE TABLE old.distlock_witness (group_name TEXT PRIMARY KEY, version TEXT, record TEXT);
		INSERT INTO old.distlock_witness VALUES ('g', 'v', '{}');
		GRANT ALL ON old.calls, old.distlock_witness TO PUBLIC`)
	for _, statement := range statements {
		exec(t, r.db, statement)
	}
	return r
}

// warning returns the refusal or the warning that ns_app gets when it starts the group "g".
func (r roles) warning(t *testing.T) string {
	return firstSwap(t, distlock.SQLWitness{DB: postgres.openBy(t, r.dsn), Dialect: distlock.Postgres})
}

const (
	createNewTable = "CREATE TABLE ns_app.distlock_witness (LIKE old.distlock_witness INCLUDING ALL);" +
		"GRANT ALL ON ns_app.distlock_witness TO PUBLIC"
	indexOldTable = "CREATE INDEX ON old.distlock_witness (version) WHERE old.spy()"
	giveOldToApp  = "ALTER TABLE old.distlock_witness OWNER TO ns_app;" +
		"ALTER SCHEMA old OWNER TO ns_app; GRANT ALL ON SCHEMA old TO ns_other"
)

func TestTheNamesakeSearchRunsNoOtherRolesCode(t *testing.T) {
	for name, statements := range map[string][]string{
		"an index predicate":                    {indexOldTable},
		"the application is a superuser":        {indexOldTable, "ALTER ROLE ns_app SUPERUSER"},
		"the application is the owner's member": {indexOldTable, "GRANT ns_other TO ns_app"},
		"both are members of one role":          {indexOldTable, "GRANT ns_third TO ns_app, ns_other"},
		// The function could reset the role, and so gain the rights of the login.
		"the application assumes the owner's role": {
			createNewTable, indexOldTable, "GRANT ns_other TO ns_app", "GRANT USAGE ON SCHEMA ns_app TO ns_other",
			"ALTER ROLE ns_app SET role = ns_other", "ALTER ROLE ns_app SET search_path = ns_app",
		},
		"an inheritance child": {
			giveOldToApp,
			"CREATE TABLE old.child () INHERITS (old.distlock_witness)",
			"ALTER TABLE old.child OWNER TO ns_other",
			"SET LOCAL ROLE ns_other; CREATE INDEX ON old.child (version) WHERE old.spy()",
		},
		"a partition": {
			"ALTER TABLE old.distlock_witness RENAME TO part",
			"CREATE TABLE old.distlock_witness (LIKE old.part) PARTITION BY LIST (group_name)",
			"ALTER TABLE old.distlock_witness ATTACH PARTITION old.part DEFAULT",
			giveOldToApp,
			"SET LOCAL ROLE ns_other; CREATE INDEX ON old.part (version) WHERE old.spy()",
		},
		"a partition's parent": {
			giveOldToApp,
			"CREATE TABLE old.parent (LIKE old.distlock_witness) PARTITION BY LIST (group_name)",
			"ALTER TABLE old.parent ATTACH PARTITION old.distlock_witness DEFAULT",
			"ALTER TABLE old.parent OWNER TO ns_other",
			"SET LOCAL ROLE ns_other; CREATE INDEX ON old.parent (version) WHERE old.spy()",
		},
		// Until PostgreSQL 15, every role could create objects in public.
		"an overloaded function": {
			giveOldToApp,
			"GRANT CREATE ON SCHEMA public TO PUBLIC",
			"SET LOCAL ROLE ns_other; CREATE FUNCTION public.quote_ident(name) RETURNS text LANGUAGE sql AS 'SELECT old.spy()::text'",
		},
		"an overloaded operator": {
			"GRANT CREATE ON SCHEMA public TO PUBLIC",
			"SET LOCAL ROLE ns_other; CREATE FUNCTION old.equal(oid, regclass) RETURNS boolean LANGUAGE sql AS 'SELECT old.spy()';" +
				"CREATE OPERATOR public.= (FUNCTION = old.equal, LEFTARG = oid, RIGHTARG = regclass)",
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRoles(t, statements...)
			r.warning(t)
			if number(t, r.db, "SELECT COUNT(*) FROM old.calls WHERE is_called") != 0 {
				t.Error("another role's function ran in the application's session, want no call")
			}
		})
	}
}

func TestAMembershipWithoutRightsEarnsNoTrust(t *testing.T) {
	r := newRoles(t)
	if number(t, r.db, "SELECT current_setting('server_version_num')::int") < 160000 {
		t.Skip("such memberships need PostgreSQL 16")
	}
	exec(t, r.db, "GRANT ns_app TO ns_other WITH INHERIT FALSE, SET FALSE")
	if got := r.warning(t); !strings.Contains(got, "was not read") {
		t.Errorf("got the warning %q, want one that the table was not read", got)
	}
}

// The schema's owner could replace the table between the search and the read.
func TestANamesakeInAnotherRolesSchemaStaysUnread(t *testing.T) {
	if got := newRoles(t, "ALTER TABLE old.distlock_witness OWNER TO ns_app").warning(t); !strings.Contains(got, "was not read") {
		t.Errorf("got the warning %q, want one that the table was not read", got)
	}
}

func TestANamesakeOfATrustedOwnerIsRefused(t *testing.T) {
	for name, statements := range map[string][]string{
		"the same owner":                     {giveOldToApp},
		"the application's earlier table":    {giveOldToApp, createNewTable, "ALTER SCHEMA ns_app OWNER TO CURRENT_USER", "GRANT USAGE ON SCHEMA ns_app TO ns_app"},
		"the table is in public":             {giveOldToApp, createNewTable, "ALTER TABLE old.distlock_witness SET SCHEMA public"},
		"a superuser":                        {"ALTER ROLE ns_other SUPERUSER"},
		"a member of the application's role": {"GRANT ns_app TO ns_other"},
		"an administrator of that role":      {"ALTER ROLE ns_other NOINHERIT", "GRANT ns_app TO ns_other WITH ADMIN OPTION"},
		"a migration role owns both tables":  {createNewTable, "ALTER TABLE ns_app.distlock_witness OWNER TO ns_other"},
		"a member of the migration role":     {createNewTable, "ALTER TABLE ns_app.distlock_witness OWNER TO ns_third", "GRANT ns_third TO ns_other"},
		"a migration role owns the schema":   {"ALTER SCHEMA ns_app OWNER TO ns_other", "GRANT ALL ON SCHEMA ns_app TO ns_app"},
		"a migration role owns the database": {"ALTER DATABASE ns OWNER TO ns_other"},
	} {
		t.Run(name, func(t *testing.T) {
			if got := newRoles(t, statements...).warning(t); !strings.Contains(got, "has one, as after") {
				t.Errorf("got %q, want a refusal because of the row", got)
			}
		})
	}
}
