package diagnose

import (
	"cmp"
	"errors"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// Limits on a KeyPage.
const (
	MaxKeys   = 1000 // keys per page
	MaxListed = 100  // holders per key, and waiters per key
)

// Errors returned by operator actions.
var (
	// ErrConflict means that the cluster is not in the state that the operator saw.
	ErrConflict = errors.New("nothing was changed")
	// ErrFree means that nobody holds the key.
	ErrFree = errors.New("the key is not held")
	// ErrNoJob means that no job has the key.
	ErrNoJob = errors.New("no job has this key")
	// ErrPending means that an action has begun and its outcome is not known yet.
	ErrPending = errors.New("the outcome is not known yet")
)

// KeyQuery selects the keys in use that begin with Prefix and are greater than After.
type KeyQuery struct {
	Prefix, After string
	Limit         int  // a value outside 1 to MaxKeys means MaxKeys
	Values        bool // whether to fill in each Holder.Value
	// AfterFence selects the holders with a greater fencing token, on the key that equals Prefix.
	AfterFence uint64
}

// KeyPage is the response to GET keys. To bound its size, a page may contain fewer keys than
// KeyQuery.Limit allows.
type KeyPage struct {
	At   time.Time `json:"at"`
	Keys []Key     `json:"keys"`
	// Next is the KeyQuery.After value that fetches the next page, or "" on the last page.
	Next       string `json:"next,omitempty"`
	NextBase64 []byte `json:"next_base64,omitempty"`
}

// Key describes a key that is in use, along with its holders and waiters.
type Key struct {
	Key       string `json:"key"`
	KeyBase64 []byte `json:"key_base64,omitempty"` // only if the key is not valid UTF-8
	Mode      string `json:"mode"`                 // "exclusive", "shared" or "limit"
	Limit     int    `json:"limit,omitempty"`      // the semaphore's capacity
	Waiters   int    `json:"waiters"`
	// GaveUp counts the requests that were cancelled or timed out while waiting behind the oldest
	// holder.
	GaveUp int `json:"gave_up"`
	// Next names the processes of the first three waiters. The first need not get the key next: it may
	// be a LockAll that also waits for another key.
	Next        []string `json:"next"`
	Holders     []Holder `json:"holders"` // the oldest first; at most three in an Overview
	MoreHolders int      `json:"more_holders,omitempty"`
	Queue       []Waiter `json:"queue,omitempty"` // the first MaxListed waiters
	Stuck       bool     `json:"stuck,omitempty"`
	Unserved    bool     `json:"unserved,omitempty"` // the queue has grown since the last grant
	// CooldownLeft is the number of seconds until the cooldowns of the key's lost grants end, or 0.
	CooldownLeft float64 `json:"cooldown_left_s,omitempty"`
}

// CooldownText explains why k can't be force-unlocked. It returns "" unless only a cooldown
// blocks k.
func (k Key) CooldownText() string {
	if !k.isCoolingDown() {
		return ""
	}
	return "a cooldown blocks it for another " + Age(seconds(math.Ceil(k.CooldownLeft))) + ", and can't be cut short"
}

// isCoolingDown reports whether only a cooldown blocks k.
func (k Key) isCoolingDown() bool { return k.CooldownLeft > 0 && len(k.Holders) == 0 }

// Holder describes one holder of a lock.
type Holder struct {
	Member string `json:"member"` // the holding process; "" if the grant is detached
	// Process names the process that acquired a detached lock, which may have stopped since. It is ""
	// if the leader doesn't know. The holder's work may be running in either case.
	Process string `json:"process,omitempty"`
	// Restored is set if the lock comes from an earlier cluster. Where is no call site then.
	Restored bool `json:"restored,omitempty"`
	// SinceUnknown is set if the lock may be older than Since, because it was restored without its
	// start.
	SinceUnknown bool `json:"since_unknown,omitempty"`
	// OtherKeys lists the other keys of a LockAll, which a force-unlock frees too. They are quoted if
	// they have special characters. MoreKeys counts those that didn't fit.
	OtherKeys []string `json:"other_keys,omitempty"`
	MoreKeys  int      `json:"more_keys,omitempty"`

	Since    time.Time `json:"since"`
	Fence    uint64    `json:"fence"`
	Where    string    `json:"where,omitempty"`
	Weight   int       `json:"weight,omitempty"` // semaphore units held
	Detached bool      `json:"detached,omitempty"`
	// ExpiresIn is the number of seconds until the grant expires, or 0 if there is no known expiry.
	ExpiresIn float64 `json:"expires_in_s,omitempty"`
	// Cooldown is the number of seconds that the key stays blocked if the grant is lost or
	// force-unlocked.
	Cooldown float64 `json:"cooldown_s,omitempty"`
	// Revoked is set if the lock was revoked, and the holder hasn't acknowledged that yet. Forced is
	// set too if the cause was a force-unlock, rather than an adoption, for example.
	Revoked     bool   `json:"revoked,omitempty"`
	Forced      bool   `json:"forced,omitempty"`
	Value       string `json:"value,omitempty"`
	ValueBase64 []byte `json:"value_base64,omitempty"` // only if the value is not valid UTF-8
}

// Name returns the name of the holder's process, or "" if it is unknown.
func (h Holder) Name() string { return cmp.Or(h.Member, h.Process) }

// OtherKeysText lists the other keys of h's lock for use in a sentence, or returns "" if it has
// none.
func (h Holder) OtherKeysText() string {
	texts := slices.Clone(h.OtherKeys)
	if h.MoreKeys > 0 {
		texts = append(texts, Count(h.MoreKeys, "other key", "other keys"))
	}
	if last := len(texts) - 1; last > 0 {
		return strings.Join(texts[:last], ", ") + " and " + texts[last]
	}
	return strings.Join(texts, "")
}

// ageText says for how long h has held its lock.
func (h Holder) ageText(now time.Time) string {
	if h.SinceUnknown {
		return "at least " + Age(now.Sub(h.Since))
	}
	return Age(now.Sub(h.Since))
}

// callSite returns the code that acquired h's lock, or "" if it is unknown.
func (h Holder) callSite() string {
	if h.Restored {
		return ""
	}
	return h.Where
}

// CooldownWarning says what h's cooldown means for a force-unlock. It returns "" if h has none.
func (h Holder) CooldownWarning() string {
	if h.Cooldown == 0 {
		return ""
	}
	return "The lock has a cooldown, so it blocks the key for another " + Age(seconds(math.Ceil(h.Cooldown))) + " after a force-unlock."
}

// Waiter is a request in the queue of a key.
type Waiter struct {
	Member string    `json:"member"`
	Since  time.Time `json:"since"`
}

// QuoteKey returns key in full, and quoted if it has special characters or could be mistaken for
// several keys in a list.
func QuoteKey(key string) string {
	if quoted := strconv.Quote(key); len(quoted) != len(key)+2 || strings.Contains(key, " ") {
		return quoted
	}
	return key
}

// Readable returns s as valid UTF-8. If that changes s, exact holds the original bytes.
func Readable(s string) (text string, exact []byte) {
	if utf8.ValidString(s) {
		return s, nil
	}
	return strings.ToValidUTF8(s, "\uFFFD"), []byte(s)
}
