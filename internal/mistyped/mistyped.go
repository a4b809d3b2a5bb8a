// Package mistyped detects settings that clearly aren't what their author intended. Environment
// files have no standard syntax: systemd and Docker keep trailing comments and don't expand
// variables.
//
// Its functions return a description to follow the setting's name in a message, or "" if the value
// looks fine. Descriptions never reveal any part of a secret.
package mistyped

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

const (
	hasComment  = "has a comment, which must go on its own line"
	hasVariable = "has a variable that was not expanded"
)

var (
	// comment does not match "worker #3", or a random secret with a #.
	comment     = regexp.MustCompile(`\s#(\D|$)|^#(.*\s|$)|\s(;|//)\s`)
	placeholder = regexp.MustCompile(`^<\w+([ _-]\S+)+>$`)

	// unexpanded matches a variable of a shell, of Kubernetes or of Windows.
	unexpanded = regexp.MustCompile(`\$[({A-Za-z_]|%[A-Za-z_]\w+%`)
	// unrendered matches an action of a template, or a specifier of systemd.
	unrendered = regexp.MustCompile(`\{\{.*\}\}|%[HIilmNn]\b`)
	// unexpandedSecret asks for more than unexpanded, because a random secret may have any character.
	unexpandedSecret = regexp.MustCompile("^(" + `\$\(.+\)|\$\{.+\}|\{\{.+\}\}|\$[A-Z_0-9]+|%[A-Z_0-9]+%|` + "`.+`)$" +
		`|\$(\([A-Z_0-9]{3,}\)|\{[A-Z_0-9]{3,}[:}])`)

	// secretPath asks for whole words in lower case, because base64 has slashes too.
	secretPath = regexp.MustCompile(`^(/[a-z]{3,}/|[.~]/|\.\./|file:|[A-Z]:\\)[\w./\\ -]+$|^/?[a-z0-9_.-]+(/[a-z0-9_.-]+)+$`)
)

// Value describes why value, which is no secret, is not what its author meant.
func Value(value string) string {
	switch {
	case comment.MatchString(value):
		return hasComment
	case unexpanded.MatchString(value), unrendered.MatchString(value):
		return hasVariable
	case placeholder.MatchString(value):
		return "is a placeholder"
	}
	return ""
}

// Secret is Value for a secret.
func Secret(secret string) string {
	switch {
	case comment.MatchString(secret):
		return hasComment
	case unexpandedSecret.MatchString(secret):
		return hasVariable
	case placeholder.MatchString(secret):
		return "is a placeholder"
	case secretPath.MatchString(secret):
		return "looks like a path, but only DISTLOCK_SECRET_FILE reads a file"
	}
	return ""
}

// SecretList describes brackets around a list of secrets, as in Go, JSON or YAML.
func SecretList(list string) string {
	for _, pair := range []string{"{}", "[]", "()"} {
		if strings.HasPrefix(list, pair[:1]) && strings.HasSuffix(list, pair[1:]) {
			return "has brackets around the list, which become part of the first and last secrets"
		}
	}
	return ""
}

// StrayCharacter describes a character at an end of value that a file or a variable has probably
// added.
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

// Directory describes a mistake in the last element of dir, which is path or one of its parents.
func Directory(dir, path string) string {
	name := filepath.Base(dir)
	isFirst := dir == name // the first element of a relative path
	switch stray := StrayCharacter(name); {
	case stray != "":
		return stray
	case isFirst && name[0] == '~':
		return "begins with '~', which only a shell expands"
	case HasVariable(name):
		return fmt.Sprintf("contains an unexpanded %q variable", unexpanded.FindString(name)[0])
	case isFirst && isURLScheme(name, path):
		return "is a URL scheme"
	}
	return ""
}

// HasVariable reports whether text has a variable of a shell, of Kubernetes or of Windows.
func HasVariable(text string) bool { return unexpanded.MatchString(text) }

// isURLScheme reports whether name is the scheme of path, as "file:" is of "file:///data". A single
// letter is no scheme, because it names a drive of Windows.
func isURLScheme(name, path string) bool {
	return strings.HasSuffix(name, ":") && len(name) > len("C:") && strings.HasPrefix(path, name+"//")
}
