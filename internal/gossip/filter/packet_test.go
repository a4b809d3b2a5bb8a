package filter

import (
	"bytes"
	"compress/lzw"
	"encoding/binary"
	"fmt"
	"strings"
	"testing"

	"github.com/hashicorp/memberlist"
	"github.com/vmihailenco/msgpack/v5"
)

// compressed returns p as a compressed message of memberlist.
func compressed(p []byte) []byte {
	var packed bytes.Buffer
	w := lzw.NewWriter(&packed, lzw.LSB, 8)
	_, _ = w.Write(p)
	_ = w.Close()
	out := bytes.NewBuffer([]byte{msgCompress})
	_ = msgpack.NewEncoder(out).Encode(map[string]any{"Algo": 0, "Buf": packed.Bytes()})
	return out.Bytes()
}

func compound(msgs ...[]byte) []byte {
	out := []byte{msgCompound, byte(len(msgs))}
	for _, m := range msgs {
		out = append(out, byte(len(m)>>8), byte(len(m)))
	}
	return append(out, bytes.Join(msgs, nil)...)
}

// acceptable reports whether the unencrypted packet p would reach memberlist.
func acceptable(p []byte) bool {
	f := Filter{label: "l"}
	_, _, ok := f.inspect(p, nil)
	return ok
}

func labelled(t testing.TB, p []byte) []byte {
	t.Helper()
	out, err := memberlist.AddLabelHeaderToPacket(p, "l")
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func TestPacketsThatUnpackThemselvesAreDropped(t *testing.T) {
	ping := []byte{msgPing, 0x80}
	pack := compressed(ping)
	crc := func(p []byte) []byte { return append([]byte{msgCRC, 1, 2, 3, 4}, p...) }
	for name, p := range map[string][]byte{
		"empty": {}, "compressed": pack, "with a checksum": crc(pack), "with two checksums": crc(crc(ping)),
		"in a compound": compound(ping, pack), "in a compound in a compound": compound(compound(ping)), "all at once": crc(compound(pack)),
		"a compound that is cut": compound(ping, ping)[:5], "an empty part": compound(ping, nil),
	} {
		if acceptable(labelled(t, p)) {
			t.Errorf("%s: memberlist would get %x", name, p)
		}
	}
	for name, p := range map[string][]byte{"nothing": {}, "a broken label": {244}, "no label": ping} {
		if acceptable(p) {
			t.Errorf("%s: memberlist would get %x", name, p)
		}
	}
	for name, p := range map[string][]byte{"a ping": ping, "with a checksum": crc(ping), "a compound": crc(compound(ping, ping))} {
		if !acceptable(labelled(t, p)) {
			t.Errorf("%s: dropped", name)
		}
	}
}

// key returns a key that consists of the byte c.
func key(c byte) []byte { return bytes.Repeat([]byte{c}, KeySize) }

func mustCiphers(t testing.TB, keys ...[]byte) ciphers {
	t.Helper()
	s, err := newCiphers(keys)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestEncryptedPacketsAreValidated(t *testing.T) {
	mine := mustCiphers(t, key('a'))
	theirs := mustCiphers(t, key('b'))
	both := mustCiphers(t, key('b'), key('a'))
	f := Filter{label: "l", ciphers: both}
	ping, pack := []byte{msgPing, 0x80}, compressed([]byte{msgPing, 0x80})
	in := func(s ciphers, label string, p []byte) []byte { return s.seal(nil, p, []byte(label)) }
	cut := in(mine, "l", ping)
	var long [][]byte
	for range maxPacketIn / 200 {
		long = append(long, aliveMessage(t, 200))
	}
	old := in(mine, "l", bytes.Repeat([]byte{200}, 16)) // memberlist would panic on this padding
	old[0] = 0
	for name, c := range map[string]struct {
		p    []byte
		want Reason
	}{
		"plain": {ping, OtherSecret}, "another label inside": {in(mine, "m", ping), OtherSecret}, "compressed": {in(mine, "l", pack), Malformed},
		"cut": {cut[:len(cut)-1], OtherSecret}, "of nothing": {in(mine, "l", nil), Malformed}, "long": {in(mine, "l", compound(long...)), Malformed}, "version 0": {old, OtherSecret},
		"another key": {in(mustCiphers(t, key('c')), "l", ping), OtherSecret},
	} {
		if _, why, ok := f.inspect(labelled(t, c.p), nil); ok || why != c.want {
			t.Errorf("%s: let through %v, reason %v; want %v", name, ok, why, c.want)
		}
	}
	for name, p := range map[string][]byte{"the first key": in(theirs, "l", ping), "the second": in(mine, "l", compound(ping, ping))} {
		if _, why, ok := f.inspect(labelled(t, p), nil); !ok {
			t.Errorf("encrypted with %s: dropped because the sender %s", name, why)
		}
	}
	f = Filter{label: "l"}
	if _, why, ok := f.inspect(labelled(t, in(mine, "l", ping)), nil); ok || why != NoLocalSecret {
		t.Errorf("sealed, and we have no key: %v, %v", why, ok)
	}
	if _, why, ok := f.inspect([]byte{labelMark, 1, 'm', msgPing, 0x80}, nil); ok || why != OtherGroup {
		t.Errorf("another group's: %v, %v", why, ok)
	}
}

func TestKeysAreChecked(t *testing.T) {
	many := make([][]byte, maxKeys+1)
	for i := range many {
		many[i] = key(byte(i))
	}
	for _, keys := range [][][]byte{{key('a'), nil}, {key('a')[:16]}, many} {
		if _, err := newCiphers(keys); err == nil {
			t.Errorf("%d keys are taken", len(keys))
		}
	}
}

// BenchmarkInspect measures the validation of a packet near memberlist's limit of 1,400 bytes.
func BenchmarkInspect(b *testing.B) {
	msgs := [][]byte{{msgPing, 0x80}}
	for len(msgs) < 5 {
		msgs = append(msgs, aliveMessage(b, 200))
	}
	plain := compound(msgs...)
	for name, keys := range map[string]ciphers{"plain": nil, "sealed": mustCiphers(b, key('a')), "sealed with the second": mustCiphers(b, key('b'), key('a'))} {
		b.Run(name, func(b *testing.B) {
			f := Filter{label: "l", ciphers: keys}
			p := plain
			if keys != nil {
				p = keys[len(keys)-1:].seal(nil, plain, []byte("l"))
			}
			p = labelled(b, p)
			buf := make([]byte, 0, 1<<16)
			b.ReportAllocs()
			for b.Loop() {
				if _, _, ok := f.inspect(p, buf); !ok {
					b.Fatal("dropped")
				}
			}
			b.ReportMetric(float64(len(p)), "B/packet")
		})
	}
}

// aliveMessage returns an alive message of memberlist with meta bytes of metadata.
func aliveMessage(tb testing.TB, meta int) []byte {
	tb.Helper()
	p := []byte{msgAlive, 0x86}
	text := func(s string) { p = append(append(p, 0xda, byte(len(s)>>8), byte(len(s))), s...) }
	text("Incarnation")
	p = append(p, 0xce)
	p = binary.BigEndian.AppendUint32(p, 7)
	for _, f := range [][2]string{{"Node", strings.Repeat("n", 36)}, {"Addr", "\x0a\x00\x00\x01"}, {"Meta", strings.Repeat("m", meta)}, {"Vsn", "123456"}} {
		text(f[0])
		text(f[1])
	}
	text("Port")
	return append(p, 0xcd, 0x1f, 0x0e)
}

func TestPingsAreReadAndAnswered(t *testing.T) {
	ping := func(seq uint32) []byte {
		out := bytes.NewBuffer([]byte{msgPing})
		_ = msgpack.NewEncoder(out).Encode(map[string]any{"Node": "n", "SourceAddr": []byte{127, 0, 0, 1}, "SeqNo": seq})
		return out.Bytes()
	}
	for i, p := range [][]byte{ping(70000), compound(ping(70000), []byte{3}), append([]byte{msgCRC, 0, 0, 0, 0}, compound(ping(70000))...)} {
		if seq, ok := PingSeq(p); !ok || seq != 70000 {
			t.Errorf("packet %d: read %d, %v", i, seq, ok)
		}
	}
	ack, err := (&Filter{label: "l"}).AckPacket(5)
	if err != nil || !acceptable(ack.Buf) {
		t.Errorf("our own answer is not acceptable: %v %x", err, ack.Buf)
	}
	_ = fmt.Sprint(ack.From) // memberlist prints it
}
