//go:build linux

package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"time"
)

// The sale part measures a whole sale on PostgreSQL: acquire the lock, read the stock, record the
// order, write the stock and commit. The database is the last server of each system.

// rush is a number of buyers that place orders back to back, each for a random SKU.
type rush struct {
	Buyers, SKUs int
	needsP99     bool // the rush lasts until it has enough orders for a 99th percentile
}

const maxSKUs = 1000

// On one key, the orders for a p99 take up to 45 s per system, so only the largest such rush waits
// for them.
var rushes = [...]rush{
	{Buyers: 1, SKUs: 1},
	{Buyers: 8, SKUs: 1},
	{Buyers: 64, SKUs: 1, needsP99: true},
	{Buyers: 8, SKUs: maxSKUs, needsP99: true},
	{Buyers: 64, SKUs: maxSKUs, needsP99: true},
}

// request returns one round of r.
func (r rush) request() saleRequest {
	request := saleRequest{Rush: r, WarmUp: *warmUp, Measured: *measured}
	if r.needsP99 {
		request.LeastOrders = requestsPerRound()
	}
	return request
}

func (r rush) String() string { return fmt.Sprintf("buyers: %d, keys: %d", r.Buyers, r.SKUs) }

func salePlan() plan {
	systems := each(saleMethods, saleMethod.system)
	named := func(name string) *system {
		return systems[slices.IndexFunc(systems, func(s *system) bool { return s.name == name })]
	}
	return plan{systems: systems, comparisons: []comparison{
		{named("distlock, in memory"), named("etcd")},
		{named("distlock, durable"), named("etcd")},
		{named("distlock, in memory, detached"), named("redsync")},
		{named("distlock, in memory"), named("FOR UPDATE")},
		{named("distlock, in memory, batched"), named("distlock, in memory")},
		{named("distlock, in memory, batched"), named("advisory lock, batched")},
		{named("distlock, in memory, pgxfence"), named("distlock, in memory")},
		{named("distlock, in memory, pgxfence"), named("etcd, pgx")},
		{named("distlock, in memory, pgxfence"), named("FOR UPDATE, pgx")},
	}}
}

// system returns the lock servers of m, followed by the database.
func (m saleMethod) system() *system {
	self := os.Args[0]
	locks, database := m.lockServers, postgresSystem(self)
	return &system{
		name:    m.name,
		servers: locks.servers + 1,
		server: func(i int, addrs []string, dir string) []string {
			if i < locks.servers {
				return locks.server(i, addrs, dir)
			}
			return database.server(i, addrs, dir)
		},
		prepare: func(i int, server *exec.Cmd, dir string) error {
			if i < locks.servers {
				return nil
			}
			return database.prepare(i, server, dir)
		},
		load: []string{self, "buyers", m.name},
	}
}

func playSaleRound(ctx context.Context, systems []*system) error {
	for _, s := range systems {
		if err := s.takeSaleTurn(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (s *system) takeSaleTurn(ctx context.Context) error {
	var n network
	defer n.close()
	if err := n.open(0); err != nil {
		return err
	}
	const slowOrder = 50 * time.Millisecond // twice what the slowest system needs on one key
	var planned time.Duration
	for _, r := range rushes {
		planned += *warmUp + *measured + time.Duration(r.request().LeastOrders)*slowOrder + drainTime
	}
	return s.takeTurn(ctx, &n, planned, func(_ context.Context, c *cluster, t *turn) error {
		if err := n.setRoundTrip(*saleRoundTrip); err != nil {
			return err
		}
		for i, r := range rushes {
			usage, err := cpuUsage(append([]*exec.Cmd{n.line}, c.processes...), func() error {
				return c.ask(r.request(), &t.sales[i])
			})
			if err != nil {
				return fmt.Errorf("%s: %w", r, err)
			}
			for _, process := range usage {
				t.sales[i].cpu += process
			}
		}
		return nil
	})
}

const saleConditions = `The buyers are spread over %d application instances in one load process. Each instance has its own lock
client and a pool of %d connections. A round trip between any two hosts takes %v. Sales under distlock and
etcd are fenced, and release the lock in the background. The detached row is a port of the redsync row:
both are unfenced and wait for the release. The pgx rows don't use database/sql, and send BEGIN along with
their first statement. Parentheses hold the lowest and the highest round.
`

const orderLatencyNote = `
An order's latency includes the wait for the lock and any retries. These figures cover the orders of all
rounds, including the warm-up. The load continues until the last of them has finished, so a starved buyer
counts with its whole wait. It counts only once, however, while the buyers that overtake it place many
orders, so read the p99 together with the maximum.
`

// printSaleReport prints the results of the sale part as Markdown.
func printSaleReport(out io.Writer, setup string, systems []*system, comparisons []comparison) {
	fmt.Fprintf(out, "\nMeasured on %s.\nFigures are medians of %d rounds of at least %v.\n\n", setup, *rounds, *measured)
	fmt.Fprintf(out, saleConditions, instanceCount, poolSize, *saleRoundTrip)
	columns := append([]string{"system"}, each(rushes[:], rush.String)...)
	printRounds := func(label string, figure func(round, column int) float64) {
		row := []string{label}
		for column := range rushes {
			var values []float64
			for round := range *rounds {
				values = append(values, figure(round, column))
			}
			row = append(row, withRange(median(values), values))
		}
		printRow(out, row...)
	}
	printTable := func(title string, figure func(saleResult) float64) {
		printHead(out, title, columns...)
		for _, s := range systems {
			printRounds(s.name, func(round, column int) float64 { return figure(s.turns[round].sales[column]) })
		}
	}
	printLatencies := func(title string, cell func(latencies []float64) string) {
		printHead(out, title, columns...)
		for _, s := range systems {
			row := []string{s.name}
			for column := range rushes {
				row = append(row, cell(s.orderLatencies(column)))
			}
			printRow(out, row...)
		}
	}
	printTable("Sales per second", func(r saleResult) float64 { return r.Sales })
	printLatencies("Latency of an order, in ms: median / p99 / maximum", latencyCell)
	fmt.Fprint(out, orderLatencyNote)
	printLatencies("Orders behind these latencies", func(all []float64) string { return strconv.Itoa(len(all)) })
	printTable("Median latency of an unrelated query on the same pool, in ms", func(r saleResult) float64 { return r.Unrelated })
	printTable("Busy cores", func(r saleResult) float64 { return r.cpu / 1000 })
	printHead(out, "Ratios of sales per second", columns...)
	for _, c := range comparisons {
		printRounds(c.String(), func(round, column int) float64 {
			return c.system.turns[round].sales[column].Sales / c.baseline.turns[round].sales[column].Sales
		})
	}
}

// orderLatencies pools the rounds of one rush, because a single round has too few orders for a p99.
func (s *system) orderLatencies(column int) []float64 {
	return slices.Concat(each(s.turns, func(t turn) []float64 { return t.sales[column].Latencies })...)
}

func latencyCell(latencies []float64) string {
	return fmt.Sprintf("%.2f / %s / %.2f", median(latencies), p99Cell(latencies), slices.Max(latencies))
}
