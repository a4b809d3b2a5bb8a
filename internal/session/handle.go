package session

import (
	"context"

	"github.com/godistlock/distlock/internal/wire"
)

// Release ends the grant that h identifies, in any process. It returns once the holder has closed
// Done or the holder's session has ended. If no current grant has the handle, the error matches
// ErrNotHeld. If the error matches ctx.Err(), ErrSessionLost or ErrClosed, the outcome is unknown.
func (m *Manager) Release(ctx context.Context, h wire.Handle) error {
	return m.await(ctx, &Grant{m: m, kind: kindRelease, extras: &extras{handle: &h, options: &wire.RequestOptions{Handle: h}}})
}

// Adopt moves the grant that h identifies to this process, with the same fence. It returns once the
// holder has closed Done or the holder's session has ended. The grant's TTL restarts when Adopt
// returns, and a detached grant becomes an ordinary grant.
//
// If no current grant has the handle, the error matches ErrNotHeld. If ctx ends first, Adopt
// withdraws the request, and releases the grant if it has already moved. If the error matches
// ErrSessionLost, the outcome is unknown; a grant that had moved ends with the session.
//
// call is as in Request.
func (m *Manager) Adopt(ctx context.Context, h wire.Handle, call *Call) (*Grant, error) {
	g := &Grant{m: m, kind: kindAdopt, call: call, measured: true, extras: &extras{handle: &h, options: &wire.RequestOptions{Handle: h}}}
	if err := m.await(ctx, g); err != nil {
		return nil, err
	}
	return g, nil
}
