package distlockotel

import (
	"context"
	"errors"

	"github.com/godistlock/distlock"
)

// errorTypes lists the values of the error.type attribute, and the first match wins. Where the
// library's metrics have a "reason" label for an error, the value is the same. Keep the package
// comment in sync.
var errorTypes = []struct {
	err  error
	name string
}{
	{distlock.ErrNoQuorum, "no_quorum"}, // also matches the context's error
	{context.DeadlineExceeded, "timeout"},
	{context.Canceled, "cancelled"},
	{distlock.ErrDeadlock, "deadlock"},
	{distlock.ErrLimit, "limit"},
	{distlock.ErrInvalid, "invalid"},
	{distlock.ErrLeaving, "leaving"},
	{distlock.ErrClosed, "closed"},
	{distlock.ErrSessionLost, "session"},
	{distlock.ErrExpired, "expired"},
	{distlock.ErrForced, "forced"},
	{distlock.ErrMoved, "moved"},
	{distlock.ErrNotHeld, "not_held"},
}

// errorType classifies err for the error.type attribute, which must have few distinct values.
func errorType(err error) string {
	for _, t := range errorTypes {
		if errors.Is(err, t.err) {
			return t.name
		}
	}
	return "_OTHER" // OpenTelemetry's fallback value
}
