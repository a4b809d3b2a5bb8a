package tls

import (
	"crypto/tls"
	"testing"
)

// onlyP256 accepts streams like a process whose CurvePreferences list only P-256.
type onlyP256 struct{ provider }

func (onlyP256) accepting(*incoming) *tls.Config {
	return &tls.Config{CurvePreferences: []tls.CurveID{tls.CurveP256}}
}

// Such a process asks other dialers for a second ClientHello, which counts toward maxAfterHello.
func TestSecondClientHelloFitsTheLimit(t *testing.T) {
	acceptor := fromSecrets(t, one)
	acceptor.provider = onlyP256{acceptor.provider}
	if _, _, dialed, accepted := connect(t, fromSecrets(t, one), acceptor, member("d"), member("a")); dialed != nil || accepted != nil {
		t.Errorf("got dial error %v and accept error %v, want neither", dialed, accepted)
	}
}
