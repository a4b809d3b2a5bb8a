package settings

import (
	"cmp"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

// This file detects settings that clearly aren't what their author intended. Such mistakes are easy
// to make, because environment files have no standard syntax: systemd and Docker keep trailing
// comments and don't expand variables.
//
// The checks return a description of the mistake, worded to follow the setting's name in a message,
// or "" if the value looks fine. Descriptions never reveal any part of a secret.

const (
	hasComment     = "has a comment, which must go on its own line"
	hasVariable    = "has a variable that was not expanded"
	hasCurlyQuotes = "has curly quotes, which are not removed"
	isPlaceholder  = "is a placeholder"
)

var (
	// comment matches a comment left in a value by an environment file. It doesn't match "worker #3",
	// or a random secret that contains a #.
	comment = regexp.MustCompile(`\s#(\D|$)|^#(.*\s|$)|\s(;|//)\s`)
	// placeholder matches <your value>, and what a template prints for a missing value.
	placeholder   = regexp.MustCompile(`^<(nil|\w+([ _-]\S+)+)>$`)
	bracketedWord = regexp.MustCompile(`^<\w+>$`)
	// assignment matches a second variable, as when a file lacks its final newline.
	assignment = regexp.MustCompile(`(DISTLOCK_|\s[A-Z]+_?)[A-Z_]+=`)
	// curlyQuotes matches the quotes of a word processor or a chat, which no launcher removes.
	curlyQuotes = regexp.MustCompile(`^[“”„‘’‚«»]|[“”‘’«»]$`)
	// plainGroup matches an acceptable group name. Many scripts need combining marks to write a
	// letter.
	plainGroup = regexp.MustCompile(`^[\pL\p{Nd}]\pM*([._:/@-]*[\pL\p{Nd}]\pM*)*$`)

	// unexpanded matches a shell, Kubernetes or Windows variable.
	unexpanded = regexp.MustCompile(`\$[({A-Za-z_]|%[A-Za-z_]\w+%`)
	// unrendered matches a template action such as {{ .Name }}, or a systemd specifier such as %H.
	unrendered = regexp.MustCompile(`\{\{.*\}\}|%[HIilmNn]\b`)
	// unexpandedSecret matches an unexpanded variable in a secret. It is stricter than unexpanded,
	// because a random secret may contain any character.
	unexpandedSecret = regexp.MustCompile("^(" + `\$\(.+\)|\$\{.+\}|\{\{.+\}\}|\$[A-Z_0-9]+|%[A-Z_0-9]+%|` + "`.+`)$" +
		`|\$(\([A-Z_0-9]{3,}\)|\{[A-Z_0-9]{3,}[:}])`)

	// secretPath matches a secret that looks like a file path. It requires lowercase directory names
	// or a telltale prefix, because base64 contains slashes too.
	secretPath = regexp.MustCompile(`^(/[a-z]{3,}/|[.~]/|\.\./|file:|[A-Z]:\\)[\w./\\ -]+$|^/?[a-z0-9_.-]+(/[a-z0-9_.-]+)+$`)
	// reference matches the address of a secret in a store, which a platform should have resolved.
	reference = regexp.MustCompile(`^([a-z][a-z0-9+-]+://|vault:|arn:aws|<path:|@Microsoft\.\w+\(|projects/[^/]+/secrets/)`)
	// encrypted matches a value that SOPS, eyaml or Jasypt has encrypted.
	encrypted = regexp.MustCompile(`^ENC[\[(]`)
	// sample matches the secret in an example file.
	sample = regexp.MustCompile(`(?i)(^|[^a-z])((change|replace)[ _-]?(me|this|with)|your[ _-](\w+[ _-])?(secret|password))`)
)

// ValueMistake describes what looks mistyped in a setting that isn't a secret.
func ValueMistake(value string) string {
	switch {
	case comment.MatchString(value):
		return hasComment
	case unexpanded.MatchString(value), unrendered.MatchString(value):
		return hasVariable
	case placeholder.MatchString(value), bracketedWord.MatchString(value):
		return isPlaceholder
	case assignment.MatchString(value):
		return "includes another variable, which must go on its own line"
	case curlyQuotes.MatchString(value):
		return hasCurlyQuotes
	}
	return ""
}

// GroupMistake detects a group name that has kept a part of its line's syntax, or has lost a part
// to an unset variable. Either would name a second cluster, so only plain names pass.
func GroupMistake(name string) string {
	if plainGroup.MatchString(name) {
		return ""
	}
	return cmp.Or(ValueMistake(name), "may only have letters and digits, with ._:/@- between them, so look for an unset variable or a stray character")
}

// SecretMistake is like ValueMistake, but for secrets, which may legitimately contain any
// character.
func SecretMistake(secret string) string {
	switch public := publicSecret(secret); {
	case public != "":
		return public
	case comment.MatchString(secret):
		return hasComment
	case curlyQuotes.MatchString(secret):
		return hasCurlyQuotes
	}
	return ""
}

// publicSecret detects text that only stands for a secret, so that outsiders can know it. It
// disregards a comment, and quotes or whitespace at either end.
func publicSecret(secret string) string {
	text := strings.TrimFunc(withoutComment(secret), func(r rune) bool {
		return unicode.IsSpace(r) || unicode.Is(unicode.Quotation_Mark, r) || r == '\ufeff'
	})
	switch {
	case unexpandedSecret.MatchString(text):
		return hasVariable
	case secretPath.MatchString(text):
		return "looks like a path, but only DISTLOCK_SECRET_FILE reads a file"
	case reference.MatchString(text):
		return "is a reference to a secret store that was not resolved"
	case encrypted.MatchString(text):
		return "is still encrypted, and must be decrypted first"
	case placeholder.MatchString(text), sample.MatchString(text), isFiller(text):
		return isPlaceholder
	}
	return ""
}

// isFiller reports whether secret reaches its length by repeating one character, as zeros do in
// hex, in base64 or as a UUID.
func isFiller(secret string) bool {
	digits := strings.TrimPrefix(secret, "0x")
	first, _ := utf8.DecodeRuneInString(digits)
	return utf8.RuneCountInString(secret) >= MinSecret && strings.Trim(digits, string(first)+"-=") == ""
}

// withoutComment returns the part of value that precedes a comment.
func withoutComment(value string) string {
	if at := comment.FindStringIndex(value); at != nil {
		return value[:at[0]]
	}
	return value
}

// SecretListMistake detects brackets around a list of secrets, as one would write in Go, JSON or
// YAML.
func SecretListMistake(list string) string {
	for _, pair := range []string{"{}", "[]", "()"} {
		if strings.HasPrefix(list, pair[:1]) && strings.HasSuffix(list, pair[1:]) {
			return "has brackets around the list, which become part of the first and last secrets"
		}
	}
	return ""
}

// StrayCharacter detects a leading or trailing character in value that probably came from a file or
// variable by accident.
func StrayCharacter(value string) string {
	first, _ := utf8.DecodeRuneInString(value)
	last, _ := utf8.DecodeLastRuneInString(value)
	describe := func(r rune) string {
		switch {
		case r == '\n' || r == '\r':
			return fmt.Sprintf("a line break (%q)", r)
		case unicode.IsSpace(r):
			return fmt.Sprintf("whitespace (%q)", r)
		case r == '"' || r == '\'':
			return fmt.Sprintf("a quote (%q)", r)
		case r == '\ufeff':
			return "a byte order mark"
		}
		return ""
	}
	if text := describe(last); text != "" {
		return "ends with " + text
	}
	if text := describe(first); text != "" {
		return "begins with " + text
	}
	return ""
}

// directoryMistake describes a mistake in the last element of dir, which must be path or one of its
// parents.
func directoryMistake(dir, path string) string {
	name := filepath.Base(dir)
	isFirst := dir == name // the first element of a relative path
	switch stray := StrayCharacter(name); {
	case stray != "":
		return stray
	case isFirst && name[0] == '~':
		return "begins with '~', which only a shell expands"
	case containsVariable(name):
		return fmt.Sprintf("contains an unexpanded %q variable", unexpanded.FindString(name)[0])
	case isFirst && isURLScheme(name, path):
		return "is a URL scheme"
	}
	return ""
}

// containsVariable reports whether text contains a shell, Kubernetes or Windows variable.
func containsVariable(text string) bool { return unexpanded.MatchString(text) }

// isURLScheme reports whether name is path's URL scheme, like "file:" in "file:///data". A single
// letter is a Windows drive, not a scheme.
func isURLScheme(name, path string) bool {
	return strings.HasSuffix(name, ":") && len(name) > len("C:") && strings.HasPrefix(path, name+"//")
}
