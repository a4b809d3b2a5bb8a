package main

import (
	"context"
	"errors"
	"strconv"
	"sync"

	"github.com/godistlock/distlock"
)

// hold locks l.Keys keys and keeps them.
func (m *member) hold(ctx context.Context, l *load) error {
	m.held = make([]*distlock.Lock, l.Keys)
	return share(l, func(i int) (err error) {
		m.held[i], err = m.cluster.Lock(ctx, l.Prefix+"held-"+strconv.Itoa(i))
		return err
	})
}

// lost counts the locks of hold that have ended.
func (m *member) lost() (n int) {
	for _, l := range m.held {
		select {
		case <-l.Done():
			n++
		default:
		}
	}
	return n
}

// share distributes l.Keys calls of do among l.Callers goroutines.
func share(l *load, do func(i int) error) error {
	errs := make([]error, l.Callers)
	var wg sync.WaitGroup
	for k := range errs {
		wg.Go(func() {
			for i := k; i < l.Keys && errs[k] == nil; i += l.Callers {
				errs[k] = do(i)
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}
