package session

import (
	"context"

	"github.com/godistlock/distlock/internal/wire"
)

// Release releases the grant that h identifies, whichever process holds it. It returns once the
// holder has closed Done or the holder's session is gone. If no current grant has that handle, the
// error matches ErrNotHeld. If the error matches ctx.Err(), ErrSessionLost or ErrClosed, the
// outcome is unknown.
func (m *Manager) Release(ctx context.Context, h wire.Handle) error {
	return m.await(ctx, &Grant{m: m, kind: kindRelease, extras: &extras{handle: &h, options: &wire.RequestOptions{Handle: h}}})
}

// Adopt moves the grant that h identifies to this process, keeping its fencing token. It returns
// once the previous holder has closed Done or its session is gone. The grant's TTL restarts when
// Adopt returns, and a detached grant becomes an ordinary one.
//
// If no current grant has that handle, the error matches ErrNotHeld. If ctx is done first, Adopt
// withdraws the request, and releases the grant if it has already moved. If the error matches
// ErrSessionLost, the outcome is unknown, and a grant that did move is released along with the
// session.
//
// The call argument collects what is reported to observers, and may be nil.
func (m *Manager) Adopt(ctx context.Context, h wire.Handle, call *Call) (*Grant, error) {
	g := &Grant{m: m, kind: kindAdopt, call: call, measured: true, extras: &extras{handle: &h, options: &wire.RequestOptions{Handle: h}}}
	if err := m.await(ctx, g); err != nil {
		return nil, err
	}
	return g, nil
}
