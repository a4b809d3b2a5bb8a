package discovery

import (
	"bytes"
	"errors"
	"strings"
	"unicode"
)

// byteOrderMark is written at the start of a file by some editors.
const byteOrderMark = "\ufeff"

var errUTF16 = errors.New("it is in UTF-16, as Windows PowerShell writes by default; save it as UTF-8")

// Text returns a file's contents with any byte order mark removed and line endings normalized to
// \n. It returns an error if the file is in UTF-16.
func Text(file []byte) (string, error) {
	if isUTF16(file) {
		return "", errUTF16
	}
	return strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(strings.TrimPrefix(string(file), byteOrderMark)), nil
}

// isUTF16 reports whether file begins with a UTF-16 byte order mark, or with two ASCII characters
// encoded in UTF-16.
func isUTF16(file []byte) bool {
	if bytes.HasPrefix(file, []byte("\xff\xfe")) || bytes.HasPrefix(file, []byte("\xfe\xff")) {
		return true
	}
	if len(file) < 4 {
		return false
	}
	// In UTF-16, every ASCII character has one zero byte, whose position depends on the byte order.
	zeros := [4]bool{file[0] == 0, file[1] == 0, file[2] == 0, file[3] == 0}
	return zeros == [4]bool{true, false, true, false} || zeros == [4]bool{false, true, false, true}
}

// Trim removes surrounding whitespace and one pair of quotes from value. A shell would strip the
// quotes, but "docker run --env-file" passes them through.
func Trim(value string) string {
	value = strings.TrimSpace(strings.TrimPrefix(value, byteOrderMark))
	if isQuoted(value) {
		return strings.TrimSpace(value[1 : len(value)-1])
	}
	return value
}

// isQuoted reports whether value is enclosed in matching quotes, with no quote of the same kind in
// between.
func isQuoted(value string) bool {
	if len(value) < 2 {
		return false
	}
	quote, rest := value[0], value[1:]
	return (quote == '"' || quote == '\'') && strings.IndexByte(rest, quote) == len(rest)-1
}

// SplitList splits list on commas and whitespace. It drops empty entries, and strips quotes around
// the whole list or around an entry.
func SplitList(list string) (entries []string) {
	for entry := range strings.FieldsFuncSeq(Trim(list), func(r rune) bool { return r == ',' || unicode.IsSpace(r) }) {
		entry = Trim(entry)
		if entry != "" {
			entries = append(entries, entry)
		}
	}
	return entries
}

// SplitLists applies SplitList to each list and concatenates the results.
func SplitLists(lists []string) (entries []string) {
	for _, list := range lists {
		entries = append(entries, SplitList(list)...)
	}
	return entries
}
