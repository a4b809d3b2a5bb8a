package filter

import (
	"bytes"

	"github.com/hashicorp/memberlist"
	"github.com/vmihailenco/msgpack/v5"
)

// Exchange is memberlist's push/pull message, which two processes use to exchange member lists.
type Exchange struct {
	Nodes     []Node
	UserState []byte
	Join      bool
}

// Node is one process's entry in an Exchange. Its slices alias the decoded message.
type Node struct {
	Name  string
	Meta  []byte
	State memberlist.NodeStateType

	incarnation, port uint64
	addr, versions    []byte
	encoded           []byte
}

// Equal reports whether n and o are the same in all fields.
func (n Node) Equal(o Node) bool { return bytes.Equal(n.encoded, o.encoded) }

// DecodeExchange decodes the stream message p, which may begin with the label. It returns false if
// p isn't an exchange.
func (f *Filter) DecodeExchange(p []byte) (x Exchange, ok bool) {
	if labelSize := 2 + len(f.label); len(p) >= labelSize && p[0] == labelMark {
		p = p[labelSize:]
	}
	if len(p) == 0 || p[0] != msgPushPull {
		return Exchange{}, false
	}
	var nodes uint64
	rest := fields{b: p[1:]}
	err := rest.read(func(name string, n uint64) {
		switch name {
		case "Nodes":
			nodes = n
		case "Join":
			x.Join = n != 0
		}
	}, nil)
	if err != nil || nodes > uint64(len(p)/minNode) {
		return Exchange{}, false
	}
	x.Nodes = make([]Node, nodes)
	for i := range x.Nodes {
		if err := x.Nodes[i].decode(&rest); err != nil {
			return Exchange{}, false
		}
	}
	x.UserState = rest.b
	return x, true
}

func (n *Node) decode(f *fields) error {
	start := f.b
	err := f.read(func(name string, number uint64) {
		switch name {
		case "Incarnation":
			n.incarnation = number
		case "Port":
			n.port = number
		case "State":
			n.State = memberlist.NodeStateType(number)
		}
	}, func(name string, text []byte) {
		switch name {
		case "Name":
			n.Name = string(text)
		case "Addr":
			n.addr = text
		case "Meta":
			n.Meta = text
		case "Vsn":
			n.versions = text
		}
	})
	n.encoded = start[:len(start)-len(f.b)]
	return err
}

// EncodeExchange returns the stream message for x, without a label. The nodes must come from
// DecodeExchange.
func (f *Filter) EncodeExchange(x Exchange) []byte {
	plain := encodeMessage(msgPushPull, struct {
		Nodes, UserStateLen int
		Join                bool
	}{len(x.Nodes), len(x.UserState), x.Join})
	for _, n := range x.Nodes {
		plain = append(plain, n.encoded...)
	}
	return append(plain, x.UserState...)
}

// NodePacket converts n, an entry in a peer's member list, into a packet that has the same effect
// on the local memberlist. The caller passes the local node's name as self.
func (f *Filter) NodePacket(n Node, self string) (*memberlist.Packet, error) {
	type alive struct {
		Incarnation, Port uint64
		Node              string
		Addr, Meta, Vsn   []byte
	}
	type report struct {
		Incarnation uint64
		Node, From  string
	}
	switch n.State {
	case memberlist.StateAlive:
		return f.localPacket(encodeMessage(msgAlive, alive{n.incarnation, n.port, n.Name, n.addr, n.Meta, n.versions}))
	// memberlist represents a graceful leave as a death reported by the node itself.
	case memberlist.StateLeft:
		return f.localPacket(encodeMessage(msgDead, report{n.incarnation, n.Name, n.Name}))
	case memberlist.StateSuspect, memberlist.StateDead:
		// Even if the peer lists n as dead, report it only as suspected, so that n gets a chance to prove
		// that it is alive.
		return f.localPacket(encodeMessage(msgSuspect, report{n.incarnation, n.Name, self}))
	}
	return nil, errMalformed
}

// encodeMessage encodes a memberlist message. body must be a flat struct of numbers and strings.
func encodeMessage(kind byte, body any) []byte {
	out := bytes.NewBuffer([]byte{kind})
	_ = msgpack.NewEncoder(out).Encode(body) // cannot fail for such a struct and a bytes.Buffer
	return out.Bytes()
}
