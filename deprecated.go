package distlock

import (
	"context"
	"errors"
	"fmt"
	"io"
)

// Backup writes nothing. Its error matches errors.ErrUnsupported, or ErrClosed if the Cluster has
// stopped.
//
// Deprecated: A cluster has no backup, because an older state would repeat fences. Locks lists the
// keys in use.
func (c *Cluster) Backup(ctx context.Context, w io.Writer) error { return c.unsupported("Backup") }

// Restore reads nothing. Its error matches errors.ErrUnsupported, or ErrClosed if the Cluster has
// stopped.
//
// Deprecated: A cluster has no backup; see Backup.
func (c *Cluster) Restore(ctx context.Context, r io.Reader) error { return c.unsupported("Restore") }

func (c *Cluster) unsupported(method string) error {
	if err := c.usable(); err != nil {
		return err
	}
	return fmt.Errorf("distlock: %s: %w", method, errors.ErrUnsupported)
}
