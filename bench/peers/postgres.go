//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

// postgresSystem returns one server without a standby. Advisory locks never reach its disk.
func postgresSystem(binary string) *system {
	server := func(i int, addrs []string, _ string) []string {
		host, port, _ := strings.Cut(addrs[i], ":")
		initdb := strings.TrimSuffix(postgresCommand(), "postgres") + "initdb"
		return []string{"sh", "-ec", fmt.Sprintf(`
			%s --pgdata=data --username=bench --auth=trust --locale=C --no-sync
			echo 'host all all samenet trust' >data/pg_hba.conf
			exec %s -D data -k '' -h %s -p %s -c dynamic_shared_memory_type=sysv`,
			initdb, postgresCommand(), host, port)}
	}
	return &system{name: "PostgreSQL", servers: 1, server: server, prepare: confinePostgres, load: []string{binary, "postgres-arrivals"}}
}

// postgresCommand returns a shell command for the server that .ci/databases has found.
func postgresCommand() string { return cmp.Or(os.Getenv("DISTLOCK_TEST_POSTGRES_SERVER"), "postgres") }

func postgresDSN(addr string) string { return "postgres://bench@" + addr + "/postgres?sslmode=disable" }

// confinePostgres runs the server as nobody, because it refuses to run as root. Two more namespaces
// make its child processes and its shared memory vanish when it is killed.
func confinePostgres(_ int, server *exec.Cmd, dir string) error {
	const nobody = 65534
	server.Dir = dir
	server.SysProcAttr.Credential = &syscall.Credential{Uid: nobody, Gid: nobody}
	server.SysProcAttr.Cloneflags = syscall.CLONE_NEWPID | syscall.CLONE_NEWIPC
	return errors.Join(os.Chmod(filepath.Dir(dir), 0o711), os.Chown(dir, nobody, nobody))
}

// postgresHandler needs two round trips for a request: its pool has open connections with prepared
// statements, and does not check them before use.
func postgresHandler(ctx context.Context, addrs []string) (handler, error) {
	cfg, err := pgxpool.ParseConfig(postgresDSN(addrs[0]))
	if err != nil {
		return nil, err
	}
	cfg.MaxConns = warmConnections
	cfg.ShouldPing = func(context.Context, pgxpool.ShouldPingParams) bool { return false }
	cfg.AfterConnect = func(ctx context.Context, conn *pgx.Conn) error { return lockAdvisory(ctx, conn, newKey(), func() {}) }
	pool, err := pgxpool.NewWithConfig(ctx, cfg)
	if err != nil {
		return nil, err
	}
	for pool.Ping(ctx) != nil {
		pause(ctx, 20*time.Millisecond)
	}
	return func(ctx context.Context, key string, work func()) error {
		return pool.AcquireFunc(ctx, func(c *pgxpool.Conn) error { return lockAdvisory(ctx, c.Conn(), key, work) })
	}, nil
}

// lockAdvisory calls work under the lock of key. pgx prepares each statement at its first use.
func lockAdvisory(ctx context.Context, conn *pgx.Conn, key string, work func()) error {
	if _, err := conn.Exec(ctx, "SELECT pg_advisory_lock(hashtextextended($1, 0))", key); err != nil {
		return err
	}
	work()
	_, err := conn.Exec(ctx, "SELECT pg_advisory_unlock(hashtextextended($1, 0))", key)
	return err
}
