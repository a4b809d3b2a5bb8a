package mux

import "github.com/godistlock/distlock/internal/base"

// Limits on the resources of incoming streams. The limits per host are high, because a thousand
// processes may share one address. A stream beyond a limit is closed, and a member dials again.
//
// A leader that reaches these limits stays the leader. The same peers would connect to its
// successor, and an attacker could force changes of leadership.
const (
	HandshakeTimeout = base.TaskTimeout  // for the whole handshake, on both sides
	FirstByteTimeout = base.CallTimeout  // for the first message of a handshake
	stallAfter       = base.ProbeTimeout // a stalled non-member can be evicted after this
	MaxHello         = 1024              // bytes
	MaxWelcome       = 2048              // bytes
	MaxPending       = 1024              // concurrent incoming handshakes; half per host
	MaxStreams       = 16384             // open incoming streams; half per host
	// MaxRaftStreams limits the incoming Raft streams. Each costs Raft 256 KiB, and seven voters and
	// two standbys need few.
	MaxRaftStreams = 256
)

// Shares of the process's file descriptors that incoming streams may use. The application needs the
// rest.
const (
	pendingShare = 1.0 / 16 // for handshakes
	openShare    = 3.0 / 4  // for open streams: their peers are members
)

// limitsFor returns the limits on handshakes and open streams for a process that may open the given
// number of files. 0 means unlimited files.
func limitsFor(files uint64) count {
	most := count{pending: MaxPending, open: MaxStreams}
	if files == 0 {
		return most
	}
	return count{
		pending: int(min(uint64(most.pending), max(uint64(pendingShare*float64(files)), 2))),
		open:    int(min(uint64(most.open), max(uint64(openShare*float64(files)), 2))),
	}
}

// count is the number of streams in their handshake and after it.
type count struct{ pending, open int }

// load counts incoming streams. Guarded by Mux.mu.
type load struct {
	limit count // the limit for all hosts; one host may use half
	total count
	hosts map[string]count // has no zero entries
}

// tryBegin reserves a slot for a handshake of host, and reports whether one was free.
func (l *load) tryBegin(host string) bool {
	if l.isFull(host) {
		return false
	}
	l.add(host, count{pending: 1})
	return true
}

// isFull reports whether there is no slot for another handshake of host.
func (l *load) isFull(host string) bool {
	return l.total.pending >= l.limit.pending || l.hosts[host].pending >= l.limit.pending/2
}

// busiestHost returns the host that must free a slot for host when all slots are taken. That is the
// host with the most handshakes, if it has at least two more than host, or host has none. So an
// attacker with many addresses cannot block the first handshake of another host.
func (l *load) busiestHost(host string) (string, bool) {
	if l.total.pending < l.limit.pending || l.hosts[host].pending >= l.limit.pending/2 {
		return "", false
	}
	busiest, most := "", l.hosts[host].pending
	if most > 0 {
		most++
	}
	for h, n := range l.hosts {
		if n.pending > most {
			busiest, most = h, n.pending
		}
	}
	return busiest, busiest != ""
}

// tryOpen counts a handshake as an open stream, and reports whether the limits allow that.
func (l *load) tryOpen(host string) bool {
	h := l.hosts[host]
	if l.total.open >= l.limit.open || h.open >= l.limit.open/2 {
		return false
	}
	l.add(host, count{pending: -1, open: 1})
	return true
}

// end frees the slot of a handshake or an open stream.
func (l *load) end(host string, pending bool) {
	if pending {
		l.add(host, count{pending: -1})
		return
	}
	l.add(host, count{open: -1})
}

func (l *load) add(host string, d count) {
	l.total.pending += d.pending
	l.total.open += d.open
	h := l.hosts[host]
	h.pending += d.pending
	h.open += d.open
	if h == (count{}) {
		delete(l.hosts, host)
		return
	}
	if l.hosts == nil {
		l.hosts = map[string]count{}
	}
	l.hosts[host] = h
}
