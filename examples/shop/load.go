package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"
)

const (
	customers   = 4                // per shop; each places one order at a time
	stepTimeout = 60 * time.Second // bounds every wait
)

// play runs three shops in mode m against a new ledger and returns the counts.
func play(ctx context.Context, o options, b ledger, m mode, out io.Writer) (r result, err error) {
	db, err := b.open()
	if err != nil {
		return r, err
	}
	defer db.Close()
	defer func() {
		if derr := b.drop(context.WithoutCancel(ctx), db); err == nil {
			err = derr
		}
	}()
	if err := b.create(ctx, db); err != nil {
		return r, err
	}
	shops, err := open(ctx, o, b, m, "shop-1", "shop-2", "shop-3")
	if err == nil {
		err = sell(ctx, o, shops, func(ctx context.Context) error {
			if m == none {
				return nil
			}
			return pauseHolders(ctx, o.pauses, shops, db, out)
		})
	}
	if err = errors.Join(err, closeAll(shops)); err != nil {
		return r, err
	}
	return b.count(ctx, db, m)
}

// sell sends orders to all shops until meanwhile returns and for o.duration after that, then waits
// for in-flight orders.
func sell(ctx context.Context, o options, shops []*process, meanwhile func(context.Context) error) error {
	ctx, fail := context.WithCancelCause(ctx) // the first failure cancels the rest
	defer fail(nil)
	enough := make(chan struct{})
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: customers}, Timeout: 2 * stepTimeout}
	defer client.CloseIdleConnections()
	var wg sync.WaitGroup
	for _, p := range shops {
		for range customers {
			wg.Go(func() { // runs until enough or ctx stops it
				for ctx.Err() == nil {
					select {
					case <-enough:
						return
					default:
					}
					if err := order(ctx, client, p); err != nil {
						fail(err)
					}
				}
			})
		}
	}
	if err := meanwhile(ctx); err != nil {
		fail(err)
	}
	timer := time.NewTimer(o.duration)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
	close(enough)
	wg.Wait()
	return context.Cause(ctx)
}

// order places one order. A rejected stale write is not an error; the customer orders again.
func order(ctx context.Context, client *http.Client, p *process) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+p.addr+"/orders/"+product, nil)
	if err != nil {
		return err
	}
	answer, err := client.Do(request)
	if err != nil {
		return fmt.Errorf("order at %s: %w", p.name, err)
	}
	defer answer.Body.Close()
	output, err := io.ReadAll(answer.Body)
	if err == nil && answer.StatusCode != http.StatusOK && answer.StatusCode != http.StatusConflict {
		err = fmt.Errorf("%s: %s", answer.Status, output)
	}
	if err != nil {
		return fmt.Errorf("order at %s: %w", p.name, err)
	}
	return nil
}
