package dashboard

import (
	"strconv"
	"testing"
)

// The command takes a key as a table or an advised command has printed it.
func TestPrintedKeysAreExact(t *testing.T) {
	keys := []string{"\xff", "\xff\ufffd", `\ufffd`, "\\\ufffd", "\U000e0001"}
	for r := range rune(0x10000) {
		keys = append(keys, "a"+string(r))
	}
	for _, key := range keys {
		printed := cell(quoteKey(key, nil))
		if exact, _ := strconv.Unquote(printed); exact != key && printed != key {
			t.Errorf("%+q is printed as %s", key, printed)
		}
	}
}
