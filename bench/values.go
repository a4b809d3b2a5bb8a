package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"
)

// valueSize is the maximum size of a lock's value.
const valueSize = 4 << 10

// value measures the memory that members retain after many locks with the largest value were taken
// and released.
func (b *bench) value(ctx context.Context) error {
	rows := [][]string{{"log", "member", "heap before", "heap after", "resident before", "resident after", "after debug.FreeOSMemory", "`DataDir`"}}
	for _, store := range b.stores {
		f, err := b.startFleet(ctx, store, partValues)
		if err != nil {
			return err
		}
		more, err := b.valueOf(ctx, f, store)
		if err := errors.Join(err, f.end()); err != nil {
			return err
		}
		rows = append(rows, more...)
	}
	writeTable(b.out, fmt.Sprintf("Memory after %s locks with a value of 4 KiB", grouped(int64(b.values))), rows)
	return nil
}

func (b *bench) valueOf(ctx context.Context, f *fleet, store string) (rows [][]string, err error) {
	leader, err := f.awaitHealthy(ctx)
	if err != nil {
		return nil, err
	}
	holder := callerIndex(fromFollower, leader)
	asItIs := command{Do: doUsage}
	collected := command{Do: doUsage, Collect: true}
	usages := func(ask command) (all []*usage, err error) {
		for _, p := range f.procs {
			a, err := p.call(ctx, ask)
			if err != nil {
				return nil, err
			}
			all = append(all, a.Usage)
		}
		return all, nil
	}
	before, err := usages(collected)
	if err != nil {
		return nil, err
	}
	b.note("values: %s, %d locks", store, b.values)
	l := &load{Callers: memoryCallers, Pairs: b.values, Value: valueSize}
	if _, err := f.procs[holder].call(ctx, command{Do: doLoad, Load: l, Timeout: time.Hour}); err != nil {
		return nil, err
	}
	loaded, err := usages(asItIs)
	if err != nil {
		return nil, err
	}
	after, err := usages(collected)
	if err != nil {
		return nil, err
	}
	for i, p := range f.procs {
		role := "follower"
		switch i {
		case leader:
			role = "leader"
		case holder:
			role = "follower, the holder"
		}
		disk := "none"
		if f.durable {
			size, err := sizeOf(filepath.Join(f.folder, p.name))
			if err != nil {
				return nil, err
			}
			disk = mebi(size)
		}
		rows = append(rows, []string{
			store, role, mebi(before[i].Heap), mebi(after[i].Heap), mebi(before[i].Resident), mebi(loaded[i].Resident), mebi(after[i].Resident), disk,
		})
	}
	return rows, nil
}

// sizeOf returns the bytes of all files below dir. The process that owns dir may remove some
// meanwhile.
func sizeOf(dir string) (size int64, err error) {
	err = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			var info fs.FileInfo
			if info, err = d.Info(); err == nil {
				size += info.Size()
			}
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
	return size, err
}
