// Command binlog measures how much a SQLWitness adds to MySQL's binary log.
//
//	make bench PART=binlog
//
// It runs three voters with the default timeouts on loopback, adds cron jobs in steps, and
// extrapolates the log's growth at each step to a day. Nothing else may write to the server.
package main

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"time"

	_ "github.com/go-sql-driver/mysql"
	"github.com/godistlock/distlock"
	"golang.org/x/sync/errgroup"
)

// settleTime lets new jobs reach the witness before a measurement begins.
const settleTime = 15 * time.Second

var (
	measured  = flag.Duration("measure", 40*time.Second, "duration of each measurement")
	jobCounts = []int{0, 10, 100, 1000}
	voters    = []string{"127.0.0.1:5997", "127.0.0.1:5998", "127.0.0.1:5999"}
)

func main() {
	flag.Parse()
	if err := run(context.Background()); err != nil {
		fmt.Fprintln(os.Stderr, "bench-binlog:", err)
		os.Exit(1) //nolint:forbidigo // a program may exit its own process
	}
}

func run(ctx context.Context) error {
	dsn := os.Getenv("DISTLOCK_TEST_PAIR1") // the server of .ci/databases that has a binary log
	if dsn == "" {
		return errors.New("DISTLOCK_TEST_PAIR1 is not set: run make bench PART=binlog")
	}
	db, err := sql.Open("mysql", dsn)
	if err != nil {
		return err
	}
	defer db.Close()
	var version, format, image string
	if err := db.QueryRowContext(ctx, "SELECT @@version, @@binlog_format, @@binlog_row_image").Scan(&version, &format, &image); err != nil {
		return err
	}
	fmt.Fprintf(os.Stdout, "Server %s, binlog_format=%s, binlog_row_image=%s\n\n", version, format, image)

	cfg := distlock.Config{
		Group:   "distlock",
		Peers:   voters,
		Secret:  rand.Text() + rand.Text(),
		Witness: distlock.SQLWitness{DB: db, Dialect: distlock.MySQL},
		Logger:  slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})),
	}
	var cluster *distlock.Cluster
	for _, addr := range voters {
		cfg.Bind = addr
		if cluster, err = distlock.Start(cfg); err != nil {
			return err
		}
		defer cluster.Close()
	}
	nothing := func(context.Context, distlock.Fence) error { return nil }
	if err := cluster.Do(ctx, "ready", nothing, distlock.Wait(time.Minute)); err != nil {
		return err
	}
	return measureSteps(ctx, cluster, db)
}

func measureSteps(ctx context.Context, cluster *distlock.Cluster, db *sql.DB) error {
	ctx, cancel := context.WithCancel(ctx)
	jobs, ctx := errgroup.WithContext(ctx)
	defer jobs.Wait() //nolint:errcheck // a job that fails early cancels ctx with its error
	defer cancel()
	fmt.Fprint(os.Stdout, "| cron jobs | MB per day |\n|---|---|\n")
	started := 0
	for _, count := range jobCounts {
		for ; started < count; started++ {
			key := fmt.Sprint("report/", started)
			jobs.Go(func() error {
				return cluster.RunCron(ctx, key, distlock.Every(time.Hour), func(context.Context, time.Time) error { return nil })
			})
		}
		before, err := logSizeAfter(ctx, db, settleTime)
		if err != nil {
			return err
		}
		after, err := logSizeAfter(ctx, db, *measured)
		if err != nil {
			return err
		}
		fmt.Fprintf(os.Stdout, "| %d | %.0f |\n", count, float64(after-before)/1e6/measured.Hours()*24)
	}
	return nil
}

// logSizeAfter waits for d, and then returns the total size of the binary logs in bytes.
func logSizeAfter(ctx context.Context, db *sql.DB, d time.Duration) (total int64, err error) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
	rows, err := db.QueryContext(ctx, "SHOW BINARY LOGS")
	if err != nil {
		return 0, err
	}
	defer rows.Close()
	for rows.Next() {
		var name, encrypted string
		var size int64
		if err := rows.Scan(&name, &size, &encrypted); err != nil {
			return 0, err
		}
		total += size
	}
	return total, rows.Err()
}
