package main

import (
	"net/url"
	"os"
	"regexp"
	"strings"

	"github.com/godistlock/distlock/internal/dashboard"
	"github.com/godistlock/distlock/internal/transport/discovery"
)

// defaultURL returns the address of the dashboard for a call that names none, or "".
func defaultURL() string { return discovery.Trim(os.Getenv("DISTLOCK_URL")) }

// plainURL matches an address with a scheme, with a slash after its port, or with credentials and a
// port. A bare host:port may also be a key, or the name of a process.
var plainURL = regexp.MustCompile(`^https?://|^[^/"]*:\d+/|^[^"].*@[^/@]*:\d+(/|$)`)

// isPlainlyURL reports whether word is the argument URL, where it could also be the next argument.
func isPlainlyURL(word string) bool {
	return defaultURL() == "" || word == defaultURL() || plainURL.MatchString(word)
}

// hasURL reports whether the arguments of cmd begin with URL. Their number decides where it can,
// so that any key works.
func (cmd command) hasURL(args []string) bool {
	switch {
	case len(args) == 0:
		return false
	case defaultURL() == "", cmd.most >= 0 && len(args) > cmd.most:
		return true
	}
	return len(args) > len(cmd.required) && isPlainlyURL(args[0])
}

// missing names the arguments that args lacks. It must lack some.
func (cmd command) missing(args []string) string {
	rest := func(given int) string { return strings.Join(cmd.required[given:], " and ") }
	switch {
	case len(args) > 0 && (plainURL.MatchString(args[0]) || args[0] == defaultURL()):
		return rest(len(args) - 1)
	case defaultURL() != "":
		return rest(len(args))
	case len(args) == len(cmd.required): // the first word may be a key as well as a host
		return "URL or " + rest(len(args)-1)
	}
	return rest(len(args) - 1)
}

var scheme = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9+.-]*://`)

// parseURL reads the address of a dashboard. Its errors show no part of it, because any part may
// belong to a password.
func parseURL(address string) (*url.URL, error) {
	prefix := scheme.FindString(address)
	if prefix == "" {
		prefix = "http://"
		address = prefix + address
	}
	// A parser ends the host at the first of these characters. It would dial "anna:12" for
	// anna:12/x@shop, and send the rest of the password there.
	credentials := address[len(prefix):max(len(prefix), strings.LastIndexByte(address, '@'))]
	if strings.Contains(credentials, ":") && strings.ContainsAny(credentials, "/?#") {
		return nil, fail(exitWrongURL, "URL has /, ? or # before an @, which makes the host ambiguous; "+
			"use %%2F, %%3F and %%23 in a password, and %%40 for an @ in the path")
	}
	base, err := url.Parse(address)
	if err != nil || base.Host == "" {
		return nil, fail(exitWrongURL, "URL is malformed, possibly due to an unescaped special character or an IPv6 address without brackets; %s", checkURL)
	}
	return base, nil
}

// argumentURL returns what an advised command needs as its argument URL, for a user who has typed
// address as that argument.
func argumentURL(address string) string {
	if strings.ContainsAny(address, "@?") { // the address may contain credentials
		return dashboard.AnyURL
	}
	return dashboard.ShellWord(address)
}

var harmlessStart = regexp.MustCompile(`^[A-Za-z-]*`)

// withoutSecrets shortens an unknown command or option, which may be a misplaced URL or password.
func withoutSecrets(word string) string {
	if start := harmlessStart.FindString(word); start != word {
		return start + "…"
	}
	return word
}
