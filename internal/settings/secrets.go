package settings

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/godistlock/distlock/internal/transport/discovery"
	"github.com/godistlock/distlock/internal/transport/tls"
)

// QuoteEachSecret is the advice for a comma-separated list of secrets that may have been split in
// the middle of a secret.
const QuoteEachSecret = `in DISTLOCK_SECRETS, quote each secret and follow it with a comma: "new","old,one",`

// Advice in the errors about a secret.
const (
	generateSecret = "generate one with: openssl rand -base64 32"
	rotateSecret   = "if a running cluster uses this value, rotate it: keep it, and add a new secret to Secrets (DISTLOCK_SECRETS)"
)

// checkSecrets validates Secret and Secrets, without ever including a secret in an error. A secret
// that looks mistyped is never corrected, because the other processes may be using exactly the same
// value. For the same reason it is accepted beside a sound one, so that a rotation can replace it.
func (s *Settings) checkSecrets(errs *Errors, field func(string) string) {
	isRotating := isSound(s.Secret) || slices.ContainsFunc(s.Secrets, isSound)
	if s.Secret != "" {
		s.checkSecret(errs, field("Secret"), s.Secret, isRotating)
	}
	for i, secret := range s.Secrets {
		entry := fmt.Sprintf("%s[%d]", field("Secrets"), i)
		s.checkSecret(errs, entry, secret, isRotating)
		if parts := discovery.SplitList(secret); len(parts) > 1 && len(parts[0]) >= MinSecret {
			s.warnOfSecret(entry, "looks like a list, but is treated as one secret; use a separate entry for each")
		}
	}
	switch mistake := SecretListMistake(strings.Join(s.Secrets, ",")); {
	case mistake != "" && s.isTyped:
		errs.Invalid(field("Secrets"), "in brackets", "it %s; if a running cluster uses this value, rotate it: "+
			"add a comma and a new secret after the closing bracket", mistake)
	case mistake != "":
		s.warnOfSecret(field("Secrets"), mistake)
	case s.SecretsMayBeSplit && len(s.Secrets) > 1:
		s.warnOfSecret(field("Secrets"), "may have been split at a comma inside a secret; "+QuoteEachSecret)
	}
	if len(s.Secrets) > maxSecrets {
		errs.Invalid(field("Secrets"), fmt.Sprintf("with %d entries", len(s.Secrets)), "at most %d are allowed; remove any that are no longer in use", maxSecrets)
	}
}

func isSound(secret string) bool {
	return utf8.RuneCountInString(secret) >= MinSecret && SecretMistake(secret) == ""
}

// isGuessable reports whether secret is public text, or too short without its comment.
func isGuessable(secret string) bool {
	return publicSecret(secret) != "" || utf8.RuneCountInString(withoutComment(secret)) < MinSecret
}

func (s *Settings) checkSecret(errs *Errors, field, secret string, isRotating bool) {
	n := utf8.RuneCountInString(secret)
	mistake := SecretMistake(secret)
	stray := StrayCharacter(secret)
	length := fmt.Sprintf("of %d characters", n)
	switch {
	case n < MinSecret && mistake != "":
		errs.Invalid(field, length, "it %s; a secret must be at least %d random characters; "+generateSecret, mistake, MinSecret)
	case n < MinSecret:
		errs.Invalid(field, length, "must be at least %d random characters; "+generateSecret, MinSecret)
	case mistake != "" && !isRotating && (s.isTyped || isGuessable(secret)):
		errs.Invalid(field, length, "it %s; pass the secret itself, which is only random characters; for a new cluster, "+generateSecret+"; "+rotateSecret, mistake)
	case mistake != "":
		s.warnOfSecret(field, mistake+"; it is used verbatim and may be easy to guess")
	case stray != "":
		s.warnOfSecret(field, stray+", which is part of the secret; processes without it will reject this one")
	}
}

// warnOfSecret is like warn, but for a secret. The details only go to the log, because they could
// help someone with dashboard access guess the secret.
func (s *Settings) warnOfSecret(field, mistake string) {
	text := field + " " + mistake
	s.warnings = append(s.warnings, text)
	s.SecretWarning = cmp.Or(s.SecretWarning, text)
	s.Setup.Mistakes = append(s.Setup.Mistakes, field+" looks wrong; the log says why")
}

// protectPort ensures that a listener on ip admits only members, unless the user has set Insecure.
// Loopback is no protection, because every user of the machine can reach it. A process that runs
// alone there has no members to admit, so it invents a secret.
func (s *Settings) protectPort(errs *Errors, ip netip.Addr) {
	given := strconv.Quote(s.givenBind)
	switch {
	case s.Secret != "", len(s.Secrets) > 0, s.TLS != nil, s.Insecure:
	case !discovery.Loopback(ip):
		errs.Invalid("Config.Bind", given, "other machines can reach it and connections are not authenticated; "+
			"set Secret or TLS, or set Insecure if you trust everything on the network with every lock; "+
			"for a single-process test, set Bind to 127.0.0.1:0 and Expect to 1, but replicas would then each grant the same locks")
	case s.seeksOthers():
		errs.Invalid("Config.Bind", given, "every user of this machine can reach it and connections are not authenticated; "+
			"set Secret (DISTLOCK_SECRET) in every process of the cluster, or Insecure (DISTLOCK_INSECURE=true) if you trust those users with every lock; "+
			"a running cluster can get Insecure in a rolling update, but a Secret only with all processes stopped")
	default:
		s.Secret = rand.Text() + rand.Text() // one is shorter than MinSecret
		s.IsSecretInvented = true
	}
}

// resolveSecrets builds the credentials from Secret, Secrets and TLS. It does nothing if errs
// already has errors.
func (s *Settings) resolveSecrets(errs *Errors) {
	if len(*errs) > 0 {
		return
	}
	var secrets []string
	if s.Secret != "" {
		secrets = append(secrets, s.Secret)
	}
	secrets = append(secrets, s.Secrets...)
	var err error
	switch {
	case s.TLS != nil:
		s.Credentials, err = tls.FromTLS(s.TLS, secrets)
		if err != nil {
			errs.Invalid("Config.TLS", "is incomplete", "%w", err)
		}
	case len(secrets) > 0:
		s.Credentials, err = tls.FromSecrets(secrets)
		if err != nil {
			errs.Invalid("Config.Secret", "failed key derivation", "%w", err)
		}
	}
}
