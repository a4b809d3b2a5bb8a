package main

import (
	"context"
	"fmt"
	"io"
	"time"
)

// bench is one run.
type bench struct {
	options
	folder   string
	out      io.Writer
	progress io.Writer
}

// note prints a progress message.
func (b *bench) note(format string, args ...any) {
	fmt.Fprintf(b.progress, format+"\n", args...)
}

// sleep blocks for d or until ctx ends.
func sleep(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
