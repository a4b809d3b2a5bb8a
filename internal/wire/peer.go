package wire

// MaxPeers bounds the number of server addresses that a process remembers. Only a few servers run
// Raft at any time.
const MaxPeers = 64

// Peer is the last known name and address of a server.
type Peer struct {
	Name string // "" if it is not known
	Addr string
}

// EncodePeers writes peers, sorted by UUID.
func EncodePeers(w *Writer, peers map[UUID]Peer) {
	w.Array(3 * len(peers))
	for _, server := range SortedUUIDs(peers) {
		p := peers[server]
		w.UUID(server)
		w.String(p.Name)
		w.String(p.Addr)
	}
}

// DecodePeers reads up to MaxPeers peers.
func DecodePeers(r *Reader) map[UUID]Peer {
	peers := make(map[UUID]Peer)
	n := r.Array(3 * MaxPeers)
	if n%3 != 0 {
		r.Fail("a list of peers with %d values", n)
	}
	for range n / 3 {
		server := r.UUID()
		peers[server] = Peer{Name: r.Text(MaxName), Addr: r.Text(MaxAddr)}
	}
	return peers
}

// Suffrage is a server's role in the Raft configuration.
type Suffrage uint8

const (
	Voter    Suffrage = 1
	Nonvoter Suffrage = 2 // replicates the log, as a future voter or a standby
)
