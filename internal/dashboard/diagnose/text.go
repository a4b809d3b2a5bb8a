package diagnose

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/godistlock/distlock/internal/bootstrap/advice"
)

const (
	maxNamed    = 8  // maximum number of process names listed in one sentence
	maxKeyRunes = 80 // keys longer than this are truncated in messages
)

// KeyText returns key for use in a sentence: shortened, and quoted if it has special characters.
func KeyText(key string) string {
	if utf8.RuneCountInString(key) > maxKeyRunes {
		key = fmt.Sprintf("%.*s…", maxKeyRunes, key)
	}
	if quoted := strconv.Quote(key); len(quoted) != len(key)+2 {
		return quoted
	}
	return key
}

// Count returns n followed by the singular or plural noun, such as "1,204 locks".
func Count(n int, one, many string) string { return Number(n) + " " + plural(n, one, many) }

// Number formats n with thousands separators.
func Number(n int) string {
	if n < 1000 {
		return strconv.Itoa(n)
	}
	return fmt.Sprintf("%s,%03d", Number(n/1000), n%1000)
}

// Age returns d rounded down, such as "4 min" or "1 h 59 min".
func Age(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d < time.Minute:
		return fmt.Sprintf("%d s", max(d, 0)/time.Second)
	case d < time.Hour:
		return fmt.Sprintf("%d min", d/time.Minute)
	case d < 2*day:
		return strings.TrimSuffix(fmt.Sprintf("%d h %d min", d/time.Hour, d%time.Hour/time.Minute), " 0 min")
	}
	return strings.TrimSuffix(fmt.Sprintf("%d days %d h", d/day, d%day/time.Hour), " 0 h")
}

func plural(n int, one, many string) string {
	if n == 1 {
		return one
	}
	return many
}

// clock returns the time of day of t, in the time zone of v.At.
func (v *Facts) clock(t time.Time) string { return t.In(v.At.Location()).Format(time.TimeOnly) }

// sentence capitalizes text and appends a period. text must begin with an ASCII character.
func sentence(text string) string {
	if text == "" {
		return ""
	}
	return strings.ToUpper(text[:1]) + text[1:] + "."
}

// distinctNames is like advice.Names, but sorts the names and omits duplicates.
func distinctNames(names []string) string {
	return advice.Names(slices.Compact(slices.Sorted(slices.Values(names))))
}
