package wire

import (
	"slices"
	"testing"
)

func TestDetachesTravelsBesideTheOps(t *testing.T) {
	keys := []string{"k"}
	sent := []Op{
		{Kind: OpAcquire, Seq: 1, Key: "k"},
		{Kind: OpRequest, Seq: 2, Options: &RequestOptions{Keys: keys, Detaches: true}},
		{Kind: OpRequest, Seq: 3, Options: &RequestOptions{Keys: keys, Mode: Shared}},
		{Kind: OpRequest, Seq: 4, Options: &RequestOptions{Keys: keys, TTL: 1}},
	}
	receive := func(writeHint func(*Writer)) (detached []uint64, _ error) {
		w := NewWriter()
		EncodeOps(w, sent)
		writeHint(w)
		r := NewReader(w.Bytes())
		ops := DecodeOps(r)
		DecodeDetaches(r, ops)
		for _, o := range ops {
			if o.Detaches() {
				detached = append(detached, o.Seq)
			}
		}
		return detached, r.End()
	}
	if got, err := receive(func(w *Writer) { EncodeDetaches(w, sent) }); err != nil || !slices.Equal(got, []uint64{2}) {
		t.Errorf("with the hint: %v, %v", got, err)
	}
	for _, position := range []uint64{0, 4} {
		_, err := receive(func(w *Writer) {
			w.Array(1)
			w.Uint(position)
		})
		if err == nil {
			t.Errorf("position %d is accepted", position)
		}
	}
}
