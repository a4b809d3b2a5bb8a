package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/rpc"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/distlocktest"
)

// witnessDelay is the time of each call of the witness. It is far longer than a Lock, so a Lock
// that waits for the witness would show.
const witnessDelay = 50 * time.Millisecond

// witnesses compares a cluster with a witness and a cluster without one, like the part secret.
func (b *bench) witnesses(ctx context.Context) error {
	loads := [][]string{{"log", "taken by", "callers", "rounds", "pairs/s, no witness", "with a witness", "ratio", "Lock p50, no witness", "with a witness", "ratio"}}
	kills := [][]string{{"log", "kills", "next grant, no witness", "with a witness", "ratio", "worst, no witness", "with a witness", "calls of the witness"}}
	for _, store := range b.stores {
		w, err := serveWitness(ctx)
		if err != nil {
			return err
		}
		began := time.Now()
		err = b.withPair(ctx, store, partWitness, variant{witness: w.listener.Addr().String()}, func(fleets [2]*fleet) error {
			rows, err := b.compareLoads(ctx, partWitness, store, fleets)
			if err != nil {
				return err
			}
			took, err := b.compareKills(ctx, store, fleets)
			if err != nil {
				return err
			}
			if w.swaps.Load() < int64(b.kills) { // each new leader swaps
				return errors.New("the cluster does not use its witness")
			}
			plain, witnessed := median(took[0]), median(took[1])
			loads = append(loads, rows...)
			kills = append(kills, []string{
				store, fmt.Sprint(b.kills), short(plain), short(witnessed), fmt.Sprintf("%.2f", float64(witnessed)/float64(plain)),
				short(slices.Max(took[0])), short(slices.Max(took[1])), fmt.Sprintf("%.1f/s", float64(w.store.Calls())/time.Since(began).Seconds()),
			})
			return nil
		})
		if err := errors.Join(err, w.close()); err != nil {
			return err
		}
	}
	writeTable(b.out, "With and without a witness, medians of alternating rounds", loads)
	writeTable(b.out, "From SIGKILL of the leader to the next grant, with and without a witness", kills)
	return nil
}

// compareKills kills the leaders of both clusters in turn, and returns the times to the next grant.
func (b *bench) compareKills(ctx context.Context, store string, fleets [2]*fleet) (took [2][]time.Duration, err error) {
	for round := range b.kills {
		// A voter that has just restarted could lead only once the leader has told it the lease.
		if err := sleep(ctx, b.settle); err != nil {
			return took, err
		}
		for turn := range fleets {
			i := (round + turn) % len(fleets)
			survivors, err := b.killLeader(ctx, fleets[i], fmt.Sprintf("kill-%d", round))
			if err != nil {
				return took, err
			}
			if _, err := fleets[i].awaitHealthy(ctx); err != nil { // before the next kill
				return took, err
			}
			took[i] = append(took[i], survivors[0])
		}
		b.note("witness: %s, kill %d: %s, with a witness %s", store, round+1, short(took[0][round]), short(took[1][round]))
	}
	return took, nil
}

// witnessServer serves a slow witness in memory to the members, with net/rpc.
type witnessServer struct {
	ctx      context.Context
	store    *distlocktest.Witness
	swaps    atomic.Int64
	listener net.Listener
	running  sync.WaitGroup
}

// WitnessCall has the arguments and the results of Load and Swap. Package rpc needs it exported.
type WitnessCall struct {
	Group, Version string
	Record         []byte
	Swapped        bool
}

func serveWitness(ctx context.Context) (w *witnessServer, err error) {
	w = &witnessServer{ctx: ctx, store: distlocktest.NewWitness()}
	server := rpc.NewServer()
	if err := server.RegisterName("Witness", w); err != nil {
		return nil, err
	}
	if w.listener, err = net.Listen("tcp", "127.0.0.1:0"); err != nil {
		return nil, err
	}
	w.running.Go(func() {
		for {
			conn, err := w.listener.Accept()
			if err != nil {
				return
			}
			w.running.Go(func() { server.ServeConn(conn) })
		}
	})
	return w, nil
}

// close blocks until all members have ended.
func (w *witnessServer) close() error {
	defer w.running.Wait()
	return w.listener.Close()
}

func (w *witnessServer) Load(in WitnessCall, out *WitnessCall) (err error) {
	if err = sleep(w.ctx, witnessDelay); err == nil {
		out.Record, out.Version, err = w.store.Load(w.ctx, in.Group)
	}
	return err
}

func (w *witnessServer) Swap(in WitnessCall, out *WitnessCall) (err error) {
	w.swaps.Add(1)
	if err = sleep(w.ctx, witnessDelay); err == nil {
		out.Version, out.Swapped, err = w.store.Swap(w.ctx, in.Group, in.Version, in.Record)
	}
	return err
}

// witnessClient implements distlock.Witness in a member. The server bounds each call.
type witnessClient struct{ *rpc.Client }

func (c witnessClient) Load(_ context.Context, group string) (record []byte, version string, err error) {
	var out WitnessCall
	err = c.Call("Witness.Load", WitnessCall{Group: group}, &out)
	return out.Record, out.Version, err
}

func (c witnessClient) Swap(_ context.Context, group, version string, record []byte) (next string, swapped bool, err error) {
	var out WitnessCall
	err = c.Call("Witness.Swap", WitnessCall{Group: group, Version: version, Record: record}, &out)
	return out.Version, out.Swapped, err
}
