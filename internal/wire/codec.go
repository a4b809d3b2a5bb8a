package wire

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/vmihailenco/msgpack/v5"
)

// ErrMalformed is wrapped by every decoding error.
var ErrMalformed = errors.New("malformed message")

// Writer appends msgpack values to a buffer. Its methods cannot fail, because writes to a
// bytes.Buffer always succeed.
type Writer struct {
	buf bytes.Buffer
	enc *msgpack.Encoder
}

// NewWriter returns an empty Writer.
func NewWriter() *Writer {
	w := &Writer{}
	w.enc = msgpack.NewEncoder(&w.buf)
	w.enc.UseCompactInts(true)
	return w
}

func (w *Writer) Bytes() []byte { return w.buf.Bytes() } // valid until w is next used
func (w *Writer) Len() int      { return w.buf.Len() }
func (w *Writer) Reset()        { w.buf.Reset() }

func (w *Writer) Array(n int)     { w.must(w.enc.EncodeArrayLen(n)) }
func (w *Writer) Uint(v uint64)   { w.must(w.enc.EncodeUint(v)) }
func (w *Writer) Int(v int64)     { w.must(w.enc.EncodeInt(v)) }
func (w *Writer) Bool(v bool)     { w.must(w.enc.EncodeBool(v)) }
func (w *Writer) String(v string) { w.must(w.enc.EncodeString(v)) }
func (w *Writer) UUID(v UUID)     { w.Blob(v[:]) }

// Blob writes a byte string. Readers can't distinguish nil from empty.
func (w *Writer) Blob(v []byte) {
	w.must(w.enc.EncodeBytesLen(len(v)))
	w.buf.Write(v)
}

func (w *Writer) must(err error) {
	if err != nil { // a bytes.Buffer never fails, so no input can cause this
		panic(fmt.Sprintf("distlock: msgpack to memory failed: %v", err))
	}
}

// Reader reads msgpack values from a byte slice. After the first error, every read returns a zero
// value, so a decoder can read all its fields and check Err once. Reader validates each length
// against the remaining input before allocating, unlike msgpack's own Unmarshal, which allocates
// whatever length is declared (see docs/contributing/hazards.md).
type Reader struct {
	all []byte // the entire slice that src reads from
	src bytes.Reader
	dec *msgpack.Decoder
	err error

	strict bool // unknown fields are errors
}

// NewReader returns a Reader for message p that skips unknown fields. The caller must not modify p
// while the Reader is in use.
func NewReader(p []byte) *Reader {
	r := &Reader{}
	r.dec = msgpack.NewDecoder(&r.src)
	r.Reset(p)
	return r
}

// NewStrictReader is like NewReader, but treats unknown fields as errors. Use it for stored data.
func NewStrictReader(p []byte) *Reader {
	r := NewReader(p)
	r.strict = true
	return r
}

// Reset makes r read from the start of p, and clears any error.
func (r *Reader) Reset(p []byte) {
	r.all = p
	r.src.Reset(p)
	r.dec.Reset(&r.src)
	r.err = nil
}

// Len returns the number of unread bytes.
func (r *Reader) Len() int { return r.src.Len() }

// Err returns the first error, which matches ErrMalformed, or nil.
func (r *Reader) Err() error { return r.err }

// Fail records an error, unless r already has one.
func (r *Reader) Fail(format string, args ...any) {
	if r.err == nil {
		r.err = fmt.Errorf("%w: "+format, append([]any{ErrMalformed}, args...)...)
	}
}

func (r *Reader) Uint() uint64 {
	if r.err != nil {
		return 0
	}
	v, err := r.dec.DecodeUint64()
	return checked(r, v, err)
}

func (r *Reader) Int() int64 {
	if r.err != nil {
		return 0
	}
	v, err := r.dec.DecodeInt64()
	return checked(r, v, err)
}

func (r *Reader) Bool() bool {
	if r.err != nil {
		return false
	}
	v, err := r.dec.DecodeBool()
	return checked(r, v, err)
}

// Array reads the length of a list with at most limit elements. Every element takes at least one
// byte, so a length that exceeds the remaining input is rejected before the caller can allocate for
// it. To read a record that may gain fields, use Fields instead.
func (r *Reader) Array(limit int) int {
	if r.err != nil {
		return 0
	}
	n := r.length((*msgpack.Decoder).DecodeArrayLen)
	if n > limit || n > r.src.Len() {
		r.Fail("array of %d elements, limit %d, %d bytes left", n, limit, r.src.Len())
		return 0
	}
	return n
}

// length reads a length using decode. A negative result from msgpack means either nil or, on 32-bit
// platforms, a length of 2 GiB or more. We tell the two apart by how much input was consumed, since
// nil is encoded as a single byte.
func (r *Reader) length(decode func(*msgpack.Decoder) (int, error)) int {
	before := r.src.Len()
	n, err := decode(r.dec)
	n = checked(r, n, err)
	hasOverflowed := n < 0 && before-r.src.Len() > 1
	if hasOverflowed {
		r.Fail("length of %d", uint32(n))
	}
	return max(n, 0)
}

// Blob reads a byte string of at most limit bytes and returns a copy.
func (r *Reader) Blob(limit int) []byte { return bytes.Clone(r.raw(limit)) }

// String reads a string of at most limit bytes.
func (r *Reader) String(limit int) string { return string(r.raw(limit)) }

// Text reads a human-readable string of at most limit bytes. It replaces unprintable characters
// with "?", so that a peer can't inject log lines or terminal escape sequences. The result is never
// longer than the input.
func (r *Reader) Text(limit int) string { return Printable(string(r.raw(limit))) }

// Printable returns text with newlines and other whitespace replaced by spaces, and all remaining
// unprintable characters replaced by "?".
func Printable(text string) string {
	if !strings.ContainsFunc(text, unprintable) {
		return text
	}
	return strings.Map(func(c rune) rune {
		switch {
		case unicode.IsSpace(c):
			return ' ' // keeps multi-line text, such as from errors.Join, readable
		case unprintable(c):
			return '?'
		}
		return c
	}, text)
}

// unprintable reports whether c is not printable or represents invalid UTF-8.
func unprintable(c rune) bool { return c == utf8.RuneError || !unicode.IsPrint(c) }

// raw reads a byte string and returns it as a slice of the input, without copying.
func (r *Reader) raw(limit int) []byte {
	if r.err != nil {
		return nil
	}
	n := r.length((*msgpack.Decoder).DecodeBytesLen)
	if n == 0 {
		return nil
	}
	if n > limit || n > r.src.Len() {
		r.Fail("string of %d bytes, limit %d, %d bytes left", n, limit, r.src.Len())
		return nil
	}
	return r.take(n)
}

// take consumes and returns the next n bytes of input. The caller must have checked that they
// exist.
func (r *Reader) take(n int) []byte {
	from := len(r.all) - r.src.Len()
	_, _ = r.src.Seek(int64(n), io.SeekCurrent) // cannot fail for a position in the input
	return r.all[from : from+n]
}

// UUID reads a UUID.
func (r *Reader) UUID() UUID {
	p := r.raw(len(UUID{}))
	if r.err == nil && len(p) != len(UUID{}) {
		r.Fail("a UUID of %d bytes", len(p))
	}
	if r.err != nil {
		return UUID{}
	}
	return UUID(p)
}

// checked returns v, or records err in r and returns the zero value.
func checked[T any](r *Reader, v T, err error) T {
	if err != nil {
		r.Fail("%v", err)
		var zero T
		return zero
	}
	return v
}
