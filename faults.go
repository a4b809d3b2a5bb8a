package distlock

import (
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// faultList collects the errors in a user's input, so that they are all reported at once.
type faultList []error

// invalid adds an error for an invalid value of field. reason is a format that describes the
// problem and the remedy. The error matches ErrInvalid, and any error that a %w in reason wraps.
func (l *faultList) invalid(field string, value any, reason string, args ...any) {
	args = append([]any{ErrInvalid, field, value}, args...)
	*l = append(*l, fmt.Errorf("%w %s %v: "+reason, args...))
}

// limit adds an error for input that exceeds a bound of the library. The error matches ErrLimit.
func (l *faultList) limit(bound string, args ...any) {
	*l = append(*l, fmt.Errorf("%w: "+bound, append([]any{ErrLimit}, args...)...))
}

// label adds an error if the display text is empty, longer than limit bytes, or not printable.
func (l *faultList) label(field, text string, limit int) {
	switch {
	case text == "":
		l.invalid(field, `""`, "it is empty; use 1 to %d bytes", limit)
	case len(text) > limit:
		l.invalid(field, fmt.Sprintf("%q…", text[:limit]), "it has %d bytes; use at most %d", len(text), limit)
	case strings.ContainsFunc(text, func(r rune) bool { return r == utf8.RuneError || !unicode.IsPrint(r) }):
		l.invalid(field, fmt.Sprintf("%q", text), "use printable UTF-8 only")
	}
}

// err joins all errors. It returns nil if the list is empty.
func (l faultList) err() error { return errors.Join(l...) }
