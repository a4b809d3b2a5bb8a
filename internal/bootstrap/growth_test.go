package bootstrap

import (
	"testing"

	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/tests/harness/wiretest"
)

func TestConfirmReplyCanGrow(t *testing.T) {
	w := wire.NewWriter()
	w.Bool(false)
	w.Bool(true)
	wiretest.CheckGrows(t, w.Bytes(), "", func(p []byte) ([2]bool, error) {
		ok, open, err := decodeConfirmReply(p)
		return [2]bool{ok, open}, err
	})
}
