package backend

import (
	"encoding/json"
	"fmt"

	"github.com/godistlock/distlock/internal/wire"
)

// maxValues limits the number of JSON values in a response, which bounds the memory needed to
// decode it.
const maxValues = 50_000

// decode decodes a peer's response. We use JSON so that different versions can have different
// fields.
func decode[T any](body []byte) (v T, err error) {
	if n := countValues(body); n > maxValues {
		return v, fmt.Errorf("%w: an answer with %d values, at most %d", wire.ErrMalformed, n, maxValues)
	}
	err = json.Unmarshal(body, &v)
	return v, err
}

// countValues returns an upper bound on the elements and fields in a JSON text.
func countValues(text []byte) (n int) {
	quoted := false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case quoted:
		case c == ',', c == '[', c == '{':
			n++
		}
	}
	return n
}
