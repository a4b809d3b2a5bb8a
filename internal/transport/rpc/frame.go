package rpc

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/godistlock/distlock/internal/wire"
)

// Frame types. A frame consists of a length (4 bytes, big endian, excluding itself), a type, and
// the fields listed here. Call IDs are chosen by the caller (see callID).
const (
	frameMessage byte = 1 // fields: kind, body
	frameCall    byte = 2 // fields: call ID, kind, body
	frameReply   byte = 3 // fields: call ID, body
	frameFailed  byte = 4 // fields: call ID, error code, error text
	frameCancel  byte = 5 // fields: call ID
	framePing    byte = 6
	framePong    byte = 7
)

const (
	lengthSize = 4
	idSize     = 8

	// MaxBody is the maximum body size of a message, call or reply, in bytes.
	MaxBody = wire.MaxFrame - 1 - idSize - 1

	readBuffer = 16 << 10 // read buffer size per connection; a frame that fits is not copied
	// firstChunk is the initial buffer size for a frame that doesn't fit in readBuffer. The buffer
	// grows as the frame's bytes arrive.
	firstChunk  = 64 << 10
	keepScratch = 1 << 20 // largest buffer for long frames that is kept for reuse
)

// frame is a decoded frame. Its body points into the reader's buffers, and is only valid until the
// next read.
type frame struct {
	typ  byte
	id   uint64
	kind uint8 // the kind of message or call; for frameFailed, the error code
	body []byte
}

// frameReader reads frames. It allocates memory as bytes arrive, never based on the declared length
// alone.
type frameReader struct {
	br      *bufio.Reader
	scratch []byte
}

func newFrameReader(r io.Reader) *frameReader {
	return &frameReader{br: bufio.NewReaderSize(r, readBuffer)}
}

// next returns the next frame. It returns io.EOF only if the stream ends between two frames.
func (r *frameReader) next() (frame, error) {
	head, err := r.br.Peek(lengthSize)
	if err != nil {
		if len(head) > 0 && errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return frame{}, err
	}
	n := binary.BigEndian.Uint32(head)
	if n == 0 || n > wire.MaxFrame {
		return frame{}, fmt.Errorf("%w: frame of %d bytes, limit %d", wire.ErrMalformed, n, wire.MaxFrame)
	}
	_, _ = r.br.Discard(lengthSize) // cannot fail after Peek
	p, err := r.take(int(n))
	if err != nil {
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return frame{}, err
	}
	return parse(p)
}

func (r *frameReader) take(n int) ([]byte, error) {
	if n <= r.br.Size() {
		p, err := r.br.Peek(n)
		if err != nil {
			return nil, err
		}
		_, _ = r.br.Discard(n) // cannot fail after Peek; p stays valid until the next read
		return p, nil
	}
	if cap(r.scratch) > keepScratch {
		r.scratch = nil
	}
	buf := r.scratch[:0]
	for len(buf) < n {
		if len(buf) == cap(buf) {
			grown := make([]byte, len(buf), min(n, max(firstChunk, 2*cap(buf))))
			copy(grown, buf)
			buf = grown
		}
		got, err := r.br.Read(buf[len(buf):min(n, cap(buf))])
		buf = buf[:len(buf)+got]
		if err != nil {
			return nil, err
		}
	}
	r.scratch = buf
	return buf, nil
}

// parse decodes a frame without its length prefix.
func parse(p []byte) (frame, error) {
	f := frame{typ: p[0]}
	rest := p[1:]
	hasID := f.typ >= frameCall && f.typ <= frameCancel
	hasKind := f.typ == frameMessage || f.typ == frameCall || f.typ == frameFailed
	if f.typ < frameMessage || f.typ > framePong {
		return frame{}, fmt.Errorf("%w: frame of unknown type %d", wire.ErrMalformed, f.typ)
	}
	if hasID {
		if len(rest) < idSize {
			return frame{}, fmt.Errorf("%w: frame of type %d is truncated", wire.ErrMalformed, f.typ)
		}
		f.id, rest = binary.BigEndian.Uint64(rest), rest[idSize:]
	}
	if hasKind {
		if len(rest) == 0 {
			return frame{}, fmt.Errorf("%w: frame of type %d is truncated", wire.ErrMalformed, f.typ)
		}
		f.kind, rest = rest[0], rest[1:]
	}
	if f.typ >= frameCancel && len(rest) > 0 {
		return frame{}, fmt.Errorf("%w: frame of type %d with %d bytes left over", wire.ErrMalformed, f.typ, len(rest))
	}
	f.body = rest
	return f, nil
}

// appendFrame appends the encoding of f, with its length prefix, to p.
func appendFrame(p []byte, f frame) []byte {
	start := len(p)
	p = append(p, 0, 0, 0, 0, f.typ)
	switch f.typ {
	case frameMessage:
		p = append(p, f.kind)
	case frameCall, frameFailed:
		p = binary.BigEndian.AppendUint64(p, f.id)
		p = append(p, f.kind)
	case frameReply, frameCancel:
		p = binary.BigEndian.AppendUint64(p, f.id)
	}
	p = append(p, f.body...)
	binary.BigEndian.PutUint32(p[start:], uint32(len(p)-start-lengthSize))
	return p
}
