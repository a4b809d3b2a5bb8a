package node

import (
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/transport/mux"
	"github.com/godistlock/distlock/internal/transport/tls"
)

var _ mux.Expiring = (*tls.Conn)(nil)

// certificateCheck is the longest interval between checks of the user's certificates. It matches a
// typical metrics scrape interval.
const certificateCheck = 15 * time.Second

// watchCertificate keeps n.expiry up to date, and warns before the user's certificates expire, and
// when its CAs are stale. It returns when the node stops.
func (n *Node) watchCertificate() {
	var soon, expired, stale base.LogLimiter
	for {
		e := n.Config.Credentials.OwnExpiry()
		if !e.At.IsZero() { // don't clear the alert if the certificate source fails
			n.expiry.Store(&e)
		}
		if len(e.Uncovered) > 0 && stale.Allow(time.Now()) {
			n.Config.Logger.Warn("the CAs in Config.TLS do not cover this process's certificate: it rejects peers with such certificates; "+
				"restart it with the current CAs, which are read only once", "reason", warningText(&e))
		}
		switch {
		case e.Expired:
			if expired.Allow(time.Now()) {
				n.Config.Logger.Warn("certificate expired: the other processes reject this one; renew it, "+
					"and restart this process unless it reloads that certificate; CAs are never reloaded", "reason", expiryText(&e))
			}
		case e.Due != nil:
			if soon.Allow(time.Now()) {
				n.Config.Logger.Warn("certificate expires soon: this process will then lose its locks; renew it, "+
					"and restart this process unless it reloads that certificate; CAs are never reloaded", "reason", expiryText(&e))
			}
		}
		select {
		case <-n.ctx.Done():
			return
		case <-time.After(nextCheckDelay(e)):
		}
	}
}

// nextCheckDelay returns the time until the next check. It shrinks as expiry approaches, so that
// even a one-minute certificate gets a warning.
func nextCheckDelay(e tls.Expiry) time.Duration {
	if e.At.IsZero() || e.Expired {
		return certificateCheck
	}
	return min(max(time.Until(e.At)/4, time.Second), certificateCheck)
}

// CertificateWarning describes which of this process's certificates is about to expire, has
// expired, or isn't covered by its CAs. It returns "" if there is none, and does not block.
func (n *Node) CertificateWarning() string { return warningText(n.expiry.Load()) }

// CertificateHasExpired reports whether any of this process's certificates has expired.
func (n *Node) CertificateHasExpired() bool {
	e := n.expiry.Load()
	return e != nil && e.Expired
}

func warningText(e *tls.Expiry) string {
	if e == nil || len(e.Uncovered) == 0 || e.Expired {
		return expiryText(e)
	}
	return fmt.Sprintf("the certificate was issued by %q, which is not covered by the CAs that were read at startup", e.Uncovered[0].Issuer)
}

func expiryText(e *tls.Expiry) string {
	if e == nil || e.Due == nil {
		return ""
	}
	what, verb := "the certificate", "expires"
	if e.Due.IsCA {
		what = fmt.Sprintf("the certificate of the authority %q", e.Due.Subject)
	}
	if e.Expired {
		verb = "has expired"
	}
	return fmt.Sprintf("%s %s at %s", what, verb, e.Due.NotAfter.UTC().Format(time.RFC3339))
}
