// Package fault collects the errors in a user's input, so that they are all reported at once.
package fault

import (
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/godistlock/distlock/internal/base"
)

// List holds errors in the order in which they were found.
type List []error

// Invalid adds an error for an invalid value of field. reason is a format that describes the
// problem and the remedy. The error matches ErrInvalid, and any error that a %w in reason wraps.
func (l *List) Invalid(field string, value any, reason string, args ...any) {
	args = append([]any{base.ErrInvalid, field, value}, args...)
	*l = append(*l, fmt.Errorf("%w %s %v: "+reason, args...))
}

// Limit adds an error for input that exceeds a bound of the library. The error matches ErrLimit.
func (l *List) Limit(bound string, args ...any) {
	*l = append(*l, fmt.Errorf("%w: "+bound, append([]any{base.ErrLimit}, args...)...))
}

// Label adds an error if the display text is empty, longer than limit bytes, or not printable.
func (l *List) Label(field, text string, limit int) {
	switch {
	case text == "":
		l.Invalid(field, `""`, "it is empty; use 1 to %d bytes", limit)
	case len(text) > limit:
		l.Invalid(field, fmt.Sprintf("%q…", text[:limit]), "it has %d bytes; use at most %d", len(text), limit)
	case strings.ContainsFunc(text, func(r rune) bool { return r == utf8.RuneError || !unicode.IsPrint(r) }):
		l.Invalid(field, fmt.Sprintf("%q", text), "use printable UTF-8 only")
	}
}

// Err joins all errors. It returns nil if the list is empty.
func (l List) Err() error { return errors.Join(l...) }
