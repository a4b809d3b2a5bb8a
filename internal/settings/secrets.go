package settings

import (
	"cmp"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/godistlock/distlock/internal/input"
	"github.com/godistlock/distlock/internal/mistyped"
	"github.com/godistlock/distlock/internal/transport/discovery"
	"github.com/godistlock/distlock/internal/transport/tls"
)

// QuoteEachSecret is the advice for a comma-separated list of secrets that may have been split in
// the middle of a secret.
const QuoteEachSecret = `in DISTLOCK_SECRETS, quote each secret and follow it with a comma: "new","old,one",`

// checkSecrets validates Secret and Secrets, without ever including a secret in an error. A secret
// that looks mistyped is left unchanged, because the other processes may be using exactly the same
// value.
func (s *Settings) checkSecrets(errs *input.Errors, field func(string) string) {
	if s.Secret != "" {
		s.checkSecret(errs, field("Secret"), s.Secret)
	}
	for i, secret := range s.Secrets {
		entry := fmt.Sprintf("%s[%d]", field("Secrets"), i)
		s.checkSecret(errs, entry, secret)
		if parts := discovery.SplitList(secret); len(parts) > 1 && len(parts[0]) >= MinSecret {
			s.warnOfSecret(entry, "looks like a list, but is treated as one secret; use a separate entry for each")
		}
	}
	if mistake := mistyped.SecretList(strings.Join(s.Secrets, ",")); mistake != "" {
		s.warnOfSecret(field("Secrets"), mistake)
	} else if s.SecretsMayBeSplit && len(s.Secrets) > 1 {
		s.warnOfSecret(field("Secrets"), "may have been split at a comma inside a secret; "+QuoteEachSecret)
	}
	if len(s.Secrets) > maxSecrets {
		errs.Invalid(field("Secrets"), fmt.Sprintf("with %d entries", len(s.Secrets)), "at most %d are allowed; remove any that are no longer in use", maxSecrets)
	}
}

func (s *Settings) checkSecret(errs *input.Errors, field, secret string) {
	const generate = "generate one with: openssl rand -base64 32"
	n := utf8.RuneCountInString(secret)
	mistake := mistyped.Secret(secret)
	stray := mistyped.StrayCharacter(secret)
	length := fmt.Sprintf("of %d characters", n)
	switch {
	case n < MinSecret && mistake != "":
		errs.Invalid(field, length, "it %s; a secret must be at least %d random characters; "+generate, mistake, MinSecret)
	case n < MinSecret:
		errs.Invalid(field, length, "must be at least %d random characters; "+generate, MinSecret)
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

// resolveSecrets builds the credentials from Secret, Secrets and TLS. It does nothing if errs
// already has errors.
func (s *Settings) resolveSecrets(errs *input.Errors) {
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

// NamesProven reports whether a PKI authenticates the members' names. With a Secret, each process
// issues its own certificate and can choose any name.
func (s *Settings) NamesProven() bool { return s.TLS != nil }
