package discovery

import (
	"bytes"
	"errors"
	"strings"
	"unicode"
)

// byteOrderMark is the first character of a file from some editors.
const byteOrderMark = "\ufeff"

var errUTF16 = errors.New("it is in UTF-16, as Windows PowerShell writes by default; save it as UTF-8")

// Text returns the content of a file without a byte order mark, and with \n as each line end. It
// returns an error for a file in UTF-16.
func Text(file []byte) (string, error) {
	// Without its mark, UTF-16 has a zero byte in each ASCII character.
	unmarked := len(file) >= 4 && (file[0] == 0) != (file[1] == 0) && (file[0] == 0) == (file[2] == 0) && (file[1] == 0) == (file[3] == 0)
	if unmarked || bytes.HasPrefix(file, []byte("\xff\xfe")) || bytes.HasPrefix(file, []byte("\xfe\xff")) {
		return "", errUTF16
	}
	return strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(strings.TrimPrefix(string(file), byteOrderMark)), nil
}

// Trim removes the white space around a value, and a pair of quotes. A shell removes such quotes,
// but "docker run --env-file" passes them on.
func Trim(value string) string {
	value = strings.TrimSpace(strings.TrimPrefix(value, byteOrderMark))
	if n := len(value); n >= 2 && (value[0] == '"' || value[0] == '\'') && strings.IndexByte(value[1:], value[0]) == n-2 {
		return strings.TrimSpace(value[1 : n-1])
	}
	return value
}

// SplitList returns the entries of list, which commas or white space separate. It leaves out empty
// entries, and quotes around the list or around an entry.
func SplitList(list string) (entries []string) {
	for entry := range strings.FieldsFuncSeq(Trim(list), func(r rune) bool { return r == ',' || unicode.IsSpace(r) }) {
		if entry = Trim(entry); entry != "" {
			entries = append(entries, entry)
		}
	}
	return entries
}

// SplitLists returns the entries of all lists.
func SplitLists(lists []string) (entries []string) {
	for _, list := range lists {
		entries = append(entries, SplitList(list)...)
	}
	return entries
}
