package wire

import (
	"strconv"
	"strings"
)

// One of these texts begins the reason of a leader that grants no locks at all. They are part of
// the protocol and must not change, because Outcome.ClusterWaits reads them.
const (
	GracePeriodText = "this cluster is new and grants no locks yet"
	NotResumedText  = "the cluster in DataDir does not resume yet"
)

// ClusterWaits reports whether a request was queued or refused because the cluster grants no locks
// at all, and not because of its key.
//
// Often only the text says so. A refused try has CodeHeld in both cases: its code is replicated
// state, on which all releases must agree. And older leaders send an OutQueued without a code.
func (o *Outcome) ClusterWaits() bool {
	if o.Kind != OutQueued && o.Code != CodeHeld {
		return false
	}
	reason := WithoutKey(o.Text)
	return o.Code == CodeNotOpen || strings.HasPrefix(reason, GracePeriodText) || strings.HasPrefix(reason, NotResumedText)
}

// WithoutKey removes the quoted key with which the text of an outcome for several keys begins.
func WithoutKey(text string) string {
	key, _ := strconv.QuotedPrefix(text)
	return strings.TrimPrefix(text[len(key):], ": ")
}
