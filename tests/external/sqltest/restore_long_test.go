//go:build long

package sqltest

import (
	"context"
	"database/sql"
	"fmt"
	"log/slog"
	"os"
	osexec "os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/testkit/testport"
)

// The tests in this file follow "Restoring the database" in docs/runbook.md, and run the commands
// printed there. The cases mostly wait, so they run together and count as one parallel test.
func TestLongPointInTimeRestore(t *testing.T) {
	t.Parallel()
	var cases sync.WaitGroup
	defer cases.Wait()
	for name, setup := range map[string]restoreSetup{
		"witness in the database":          {sqlWitness: true},
		"witness in the database, on disk": {sqlWitness: true, onDisk: true},
		"latest record lost":               {sqlWitness: true, losesOldServer: true},
		"latest record lost, on disk":      {sqlWitness: true, losesOldServer: true, onDisk: true},
		"witness elsewhere, like a Lease":  {otherWitness: distlocktest.NewWitness()},
		"no witness, on disk":              {onDisk: true},
		"token table from a migration":     {sqlWitness: true, skipsCreateTable: true},
	} {
		cases.Go(func() { t.Run(name, setup.followRunbook) })
	}
	cases.Go(func() { t.Run("a rolling update starts a second cluster", rollOverToRestoredServer) })
	cases.Go(func() { t.Run("tokens are ahead of the clock after a takeover", raiseTokensTooEarly) })
	cases.Go(func() { t.Run("the record is copied exactly or not at all", copyExactlyOrNotAtAll) })
}

// runbookBlock returns the procedure's code block in the given language.
func runbookBlock(t *testing.T, language string) string {
	return fromManual(t, "runbook.md", "## Restoring the database", "(?s)```"+language+"\n(.*?)```")
}

// copyRecord returns step 3 as an operator would paste it, into a shell with default options. That
// step refers to "Moving the witness" in docs/upgrading.md.
func copyRecord(t *testing.T, servers *ownPostgres, oldDSN, newDSN string) *osexec.Cmd {
	script := fromManual(t, "upgrading.md", "### Moving the witness", "(?s)```sh\n(.*?)```")
	cmd := servers.command("sh", "-c", script)
	cmd.Env = append(cmd.Env, "PATH="+servers.bin+":"+os.Getenv("PATH"), "OLD_DSN="+oldDSN, "NEW_DSN="+newDSN)
	return cmd
}

// archivedDatabase is a server with a base backup and a WAL archive.
type archivedDatabase struct {
	servers *ownPostgres
	dsn     string
	db      *sql.DB
}

func newArchivedDatabase(t *testing.T) archivedDatabase {
	p := newOwnPostgres(t)
	p.run(p.command("mkdir", "archive"))
	dsn, db := p.primary("--archive_mode=on", "--archive_command=cp %p ../archive/%f")
	p.run(p.command(p.bin+"/pg_basebackup", "--dbname="+dsn, "--pgdata=restored", "--checkpoint=fast", "--no-sync"))
	return archivedDatabase{servers: p, dsn: dsn, db: db}
}

// now returns the server's time, for use as a recovery target.
func (a archivedDatabase) now(t *testing.T) (now string) {
	wants(t, "reading the time", a.db.QueryRowContext(t.Context(), "SELECT now()::text").Scan(&now), nil)
	return now
}

// flushArchive waits until the archive has every commit so far.
func (a archivedDatabase) flushArchive(t *testing.T) {
	var segment string
	wants(t, "pg_switch_wal", a.db.QueryRowContext(t.Context(), "SELECT pg_walfile_name(pg_switch_wal())").Scan(&segment), nil)
	eventually(t, "the WAL is archived", func() bool {
		return number(t, a.db, "SELECT COUNT(*) FROM pg_stat_archiver WHERE last_archived_wal >= '"+segment+"'") == 1
	})
}

// restore starts a new server from the base backup, and replays the archive up to target.
func (a archivedDatabase) restore(t *testing.T, target string) (dsn string, db *sql.DB) {
	a.servers.write("restored/recovery.signal", nil)
	dsn, db = a.servers.start("restored", "--restore_command=cp ../archive/%f %p",
		"--recovery_target_time="+target, "--recovery_target_action=promote")
	eventually(t, "recovery is complete", func() bool { return number(t, db, "SELECT pg_is_in_recovery()::int") == 0 })
	return dsn, db
}

// restoreSetup describes a deployment whose database is restored.
type restoreSetup struct {
	sqlWitness       bool
	otherWitness     distlock.Witness
	onDisk           bool
	losesOldServer   bool
	skipsCreateTable bool // the token table then has no floor row
}

// service is three processes that run the cron jobs "report" and "cleanup".
type service struct {
	restoreSetup
	log   *logText
	dir   string
	addrs []string // only on disk; other processes get a new address at each start

	processes []*distlock.Cluster
	jobs      sync.WaitGroup

	mu    sync.Mutex  // guards ticks
	ticks []time.Time // the runs of "report", across restarts
}

func (s *service) start(t *testing.T, dsn string) {
	s.processes = nil
	for i := range 3 {
		name := fmt.Sprint("shop-", i)
		config := distlock.Config{
			Name: name, Group: "distlock", Bind: "127.0.0.1:0", Insecure: true, Expect: 1,
			SessionTTL: outageTTL, Witness: s.otherWitness,
			Logger: slog.New(slog.NewTextHandler(s.log, nil)).With("process", name),
		}
		if s.sqlWitness {
			config.Witness = distlock.SQLWitness{DB: openLazily(t, "pgx", dsn), Dialect: distlock.Postgres}
		}
		if config.Witness != nil {
			config.WitnessTimeout = outageTimeout
		}
		if s.onDisk {
			config.Bind, config.Peers, config.DataDir = s.addrs[i], s.addrs, filepath.Join(s.dir, name)
		}
		c, err := distlock.Start(config)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			s.jobs.Wait() // or Close would fail them
			c.Close()
		})
		s.processes = append(s.processes, c)
		for key, job := range map[string]func(context.Context, time.Time) error{
			"report":  s.report,
			"cleanup": func(context.Context, time.Time) error { return nil },
		} {
			s.jobs.Go(func() { wants(t, "RunCron", c.RunCron(t.Context(), key, distlock.Every(time.Second), job), nil) })
		}
	}
	awaitVoters(t, s.processes...)
	s.awaitReport(t)
}

func (s *service) shutDown(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var leaving sync.WaitGroup
	for _, c := range s.processes {
		leaving.Go(func() { wants(t, "Leave", c.Leave(ctx), nil) })
	}
	leaving.Wait()
}

func (s *service) report(_ context.Context, tick time.Time) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ticks = append(s.ticks, tick)
	return nil
}

func (s *service) reports() []time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.ticks)
}

// awaitReport waits for the next run of "report".
func (s *service) awaitReport(t *testing.T) {
	t.Helper()
	before := len(s.reports())
	eventually(t, "the report runs", func() bool { return len(s.reports()) > before })
}

func (s *service) isPaused(t *testing.T, key string) bool {
	jobs, err := s.processes[0].Jobs(t.Context())
	wants(t, "Jobs", err, nil)
	return slices.ContainsFunc(jobs, func(j distlock.JobInfo) bool { return j.Key == key && j.Paused })
}

func (setup restoreSetup) followRunbook(t *testing.T) {
	old := newArchivedDatabase(t)
	endpoint := newLink(t, old.dsn)
	s := &service{restoreSetup: setup, log: newLog(t), dir: t.TempDir()}
	if s.onDisk {
		s.addrs = testport.SQLTest.Pick(t, 3)
	}
	guard := distlock.SQLGuard{Dialect: distlock.Postgres}
	if s.skipsCreateTable {
		migration, err := guard.TableSQL()
		wants(t, "TableSQL", err, nil)
		exec(t, old.db, migration)
	} else {
		wants(t, "CreateTable", guard.CreateTable(t.Context(), old.db), nil)
	}
	exec(t, old.db, "CREATE TABLE orders (note TEXT)")
	order := func(db *sql.DB, key, note string) *distlock.Lock {
		lock := acquire(t, s.processes[0], key)
		wants(t, "Tx "+note, guard.Tx(t.Context(), db, lock, func(tx *sql.Tx) error {
			_, err := tx.ExecContext(t.Context(), "INSERT INTO orders VALUES ($1)", note)
			return err
		}), nil)
		wants(t, "Unlock", lock.Unlock(t.Context()), nil)
		return lock
	}

	s.start(t, endpoint.dsn)
	order(old.db, "known", "before")
	if s.sqlWitness {
		awaitHeartbeats(t, old.db, 2) // the first may have been prepared before the jobs started
	}
	restorePoint := old.now(t)
	// These stand for the locks of a paused process. The restored table has no row for the second.
	forgotten := []*distlock.Lock{order(old.db, "known", "undone"), order(old.db, "new", "undone")}
	wants(t, "PauseJob", s.processes[0].PauseJob(t.Context(), "cleanup"), nil)
	detached, err := s.processes[0].Lock(t.Context(), "detached", distlock.Detached(time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	s.awaitReport(t)

	// Step 1.
	s.shutDown(t)
	endpoint.silence()
	endpoint.reset()
	stopped := time.Now()

	// Step 2.
	old.flushArchive(t)
	if s.losesOldServer {
		old.servers.stop("primary")
	}
	restoredDSN, restored := old.restore(t, restorePoint)

	// Step 3.
	if s.sqlWitness && !s.losesOldServer {
		old.servers.run(copyRecord(t, old.servers, old.dsn, restoredDSN))
		if got, want := witnessVersion(t, restored), witnessVersion(t, old.db); got != want {
			t.Errorf("the copied record has version %s, want %s", got, want)
		}
	}

	// Step 4.
	time.Sleep(time.Until(stopped.Add(outageTimeout + outageTTL)))

	// Step 5. Without it, the guard accepts the forgotten tokens.
	for _, lock := range forgotten {
		tx := begin(t, restored, sql.LevelDefault)
		wants(t, "a forgotten token before step 5", guard.Admit(t.Context(), tx, lock.Key(), lock.Fence()), nil)
		wants(t, "Rollback", tx.Rollback(), nil)
	}
	exec(t, restored, runbookBlock(t, "sql"))

	// Step 6.
	endpoint.leadTo(t, restoredDSN)
	db := openLazily(t, "pgx", endpoint.dsn)
	for _, lock := range append(forgotten, detached) {
		wants(t, "an old token for "+lock.Key(), admitted(db, guard, sql.LevelDefault, lock.Fence(), lock.Key()), distlock.ErrStaleFence)
	}
	s.start(t, endpoint.dsn)
	for _, lock := range forgotten {
		if got := order(db, lock.Key(), "after").Fence(); got <= detached.Fence() {
			t.Errorf("got token %d after the restore, want more than %d", got, detached.Fence())
		}
	}
	var notes string
	wants(t, "reading the orders", db.QueryRowContext(t.Context(), "SELECT string_agg(note, ' ' ORDER BY note) FROM orders").Scan(&notes), nil)
	if want := "after after before"; notes != want {
		t.Errorf("got the orders %q, want %q", notes, want)
	}
	if s.onDisk || !s.losesOldServer { // the latest record names the lock too
		_, err := s.processes[0].TryLock(t.Context(), "detached")
		wants(t, "TryLock of the detached lock", err, distlock.ErrHeld)
		wants(t, "Release", s.processes[0].Release(t.Context(), detached.Handle()), nil)
	}
	order(db, "detached", "reacquired")

	// Step 7 is up to the operator, because the cluster doesn't repeat the undone ticks.
	s.checkJobsAfterRestore(t)
}

// checkJobsAfterRestore checks that no tick ran twice, and that the job state was only rewound if
// its latest copy was lost.
func (s *service) checkJobsAfterRestore(t *testing.T) {
	ticks := s.reports()
	for i := 1; i < len(ticks); i++ {
		if !ticks[i].After(ticks[i-1]) {
			t.Errorf("tick %v ran after tick %v", ticks[i], ticks[i-1])
		}
	}
	isRewound := s.losesOldServer && !s.onDisk
	if got := s.isPaused(t, "cleanup"); got == isRewound {
		t.Errorf("the job that was paused after the restore point has Paused = %t, want %t", got, !isRewound)
	}
	if isRewound && !strings.Contains(s.log.String(), "cron ticks missed: the previous cluster failed") {
		t.Error("the ticks since the restore point are not reported as missed")
	}
}

// rollOverToRestoredServer skips step 1. The restored record only lists a process that has been
// replaced since, so nothing leads a new process to the running cluster.
func rollOverToRestoredServer(t *testing.T) {
	old, log := newArchivedDatabase(t), newLog(t)
	start := func(name, dsn string) *distlock.Cluster {
		return startWith(t, through(t, distlock.SQLWitness{Dialect: distlock.Postgres}, "pgx", dsn), name, log, slog.LevelInfo)
	}
	replaced := start("replaced", old.dsn)
	wants(t, "WaitReady", replaced.WaitReady(t.Context()), nil)
	restorePoint := old.now(t)
	running := start("running", old.dsn)
	wants(t, "WaitReady", running.WaitReady(t.Context()), nil)
	wants(t, "Leave", replaced.Leave(t.Context()), nil)
	old.flushArchive(t)
	restoredDSN, _ := old.restore(t, restorePoint)

	// A detached lock keeps its key even if a busy machine costs this process its session.
	_, err := running.Lock(t.Context(), "k", distlock.Detached(time.Hour))
	wants(t, "Lock in the running cluster", err, nil)
	acquire(t, start("updated", restoredDSN), "k")
	_, err = running.TryLock(t.Context(), "k")
	wants(t, "TryLock in the running cluster", err, distlock.ErrHeld)
}

// raiseTokensTooEarly skips step 4, and then follows it. A takeover after a restart in place
// doesn't wait for WitnessTimeout, which leaves the tokens almost that far ahead of the clock.
func raiseTokensTooEarly(t *testing.T) {
	const timeout = time.Minute
	_, db := newOwnPostgres(t).primary()
	guard := distlock.SQLGuard{Dialect: distlock.Postgres}
	wants(t, "CreateTable", guard.CreateTable(t.Context(), db), nil)
	config := distlock.Config{
		Bind: testport.SQLTest.Pick(t, 1)[0], Witness: distlock.SQLWitness{DB: db, Dialect: distlock.Postgres},
		Group: "distlock", Insecure: true, Expect: 1, SessionTTL: outageTTL, WitnessTimeout: timeout,
	}
	lockAndCrash := func() distlock.Fence {
		testport.AwaitFree(t, config.Bind)
		c, err := distlock.Start(config)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		return acquire(t, c, "k").Fence()
	}
	lockAndCrash()
	forgotten := lockAndCrash()
	stopped := time.Now()

	exec(t, db, runbookBlock(t, "sql"))
	tx := begin(t, db, sql.LevelDefault)
	wants(t, "the old token without step 4", guard.Admit(t.Context(), tx, "k", forgotten), nil)
	wants(t, "Rollback", tx.Rollback(), nil)

	time.Sleep(time.Until(stopped.Add(timeout + outageTTL)))
	exec(t, db, runbookBlock(t, "sql"))
	wants(t, "the old token after step 4", admitted(db, guard, sql.LevelDefault, forgotten, "k"), distlock.ErrStaleFence)
}

func TestLongRaisingTokensOnMySQLRejectsForgottenOnes(t *testing.T) {
	statements := fromManual(t, "runbook.md", "## Restoring the database", "(?s)On MySQL and MariaDB:\\s+```sql\n(.*?)```")
	each(t, func(t *testing.T, d database) {
		if d.dialect != distlock.MySQL {
			return
		}
		db := d.open(t)
		guard := d.guard(t, db)
		forgotten := distlock.Fence(time.Now().UnixMicro())
		wants(t, "a token from before the backup", admitted(db, guard, sql.LevelDefault, forgotten-1000, "known"), nil)
		for statement := range strings.Lines(strings.TrimSpace(strings.ReplaceAll(statements, "distlock_fences", guard.Table))) {
			exec(t, db, statement)
		}
		next := distlock.Fence(time.Now().Add(time.Second).UnixMicro())
		for _, key := range []string{"known", "new"} {
			wants(t, "a forgotten token for "+key, admitted(db, guard, sql.LevelDefault, forgotten, key), distlock.ErrStaleFence)
			wants(t, "the next cluster's token for "+key, admitted(db, guard, sql.LevelDefault, next, key), nil)
		}
	})
}

// copyExactlyOrNotAtAll checks that step 3 either copies the record, or reports a failure and keeps
// the restored one. The cases share a directory, so each finds the files of the one before it.
func copyExactlyOrNotAtAll(t *testing.T) {
	const latest, rewound = "{\"job\":\"müller\\t\\\"\"}\t\n\\.\n", "rewound"
	servers := newOwnPostgres(t)
	dsn, admin := servers.primary()
	for i, c := range []struct {
		name               string
		breakOld, breakNew string // SQL statements
		oldOptions         string // override those in the DSN
		want               string
	}{
		{name: "nothing fails", want: latest},
		{name: "the old server rejects the login", oldOptions: " password=wrong", want: rewound},
		{name: "the old table is missing", breakOld: "DROP TABLE distlock_witness", want: rewound},
		{name: "the old table is empty", breakOld: "DELETE FROM distlock_witness", want: rewound},
		{name: "the import fails", breakNew: "ALTER TABLE distlock_witness ADD CHECK (record = 'rewound')", want: rewound},
	} {
		t.Run(c.name, func(t *testing.T) {
			create := func(name, record, breakIt string) (string, distlock.SQLWitness) {
				exec(t, admin, "CREATE DATABASE "+name)
				ownDSN := dsn + " dbname=" + name
				witness := distlock.SQLWitness{DB: openLazily(t, "pgx", ownDSN), Dialect: distlock.Postgres}
				_, _, err := witness.Swap(t.Context(), "shop", "", []byte(record))
				wants(t, "Swap", err, nil)
				if breakIt != "" {
					exec(t, witness.DB, breakIt)
				}
				return ownDSN, witness
			}
			oldDSN, _ := create(fmt.Sprint("old", i), latest, c.breakOld)
			newDSN, restored := create(fmt.Sprint("new", i), rewound, c.breakNew)

			out, err := copyRecord(t, servers, oldDSN+c.oldOptions, newDSN).CombinedOutput()
			succeeds := c.want == latest
			if (err == nil) != succeeds || strings.HasSuffix(string(out), "copied\n") != succeeds {
				t.Errorf("step 3 ended with error %v, want success = %t in both its status and its output:\n%s", err, succeeds, out)
			}
			got, _, err := restored.Load(t.Context(), "shop")
			wants(t, "Load", err, nil)
			if string(got) != c.want {
				t.Errorf("the restored server has the record %q, want %q", got, c.want)
			}
		})
	}
}
