package mux

import "github.com/godistlock/distlock/internal/base"

// Resource limits for incoming streams. The per-host limits are high, because a thousand processes
// may share one address. A stream that exceeds a limit is closed, and if it came from a member, the
// member redials.
//
// A leader doesn't step down when it reaches these limits. The same peers would just connect to its
// successor, and an attacker could use that to force leader changes.
const (
	HandshakeTimeout = base.TaskTimeout // for the whole handshake, on both sides
	FirstByteTimeout = base.CallTimeout // for the first message of a handshake
	// stallAfter is how long a non-member's handshake may run, counting from its first message, before
	// the Mux may close it to make room for another handshake from the same host.
	stallAfter = base.ProbeTimeout
	MaxHello   = 1024  // size limit for a Hello, in bytes
	MaxWelcome = 2048  // size limit for a Welcome, in bytes
	MaxPending = 1024  // concurrent incoming handshakes; one host may use half
	MaxStreams = 16384 // open incoming streams; one host may use half
	// MaxRaftStreams limits the number of incoming Raft streams. Raft allocates 256 KiB for each, and
	// even seven voters and two standbys need only a few.
	MaxRaftStreams = 256
)

// The fractions of the process's file descriptor limit that incoming streams may use. The rest is
// left for the application.
const (
	pendingShare = 1.0 / 16 // for streams that are still handshaking
	openShare    = 3.0 / 4  // for streams that have finished their handshake
)

// limitsFor returns the limits on handshakes and open streams, given the process's limit on open
// files. An argument of 0 means that the number of open files is unlimited.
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

// count is a number of streams, split into those still handshaking and those that are open.
type count struct{ pending, open int }

// load counts incoming streams. Guarded by Mux.mu.
type load struct {
	limit count // maximum across all hosts; a single host may use half
	total count
	hosts map[string]count // streams per host; hosts with none are removed
}

// tryBegin reserves a slot for a handshake from host, and reports whether one was free.
func (l *load) tryBegin(host string) bool {
	if l.isFull(host) {
		return false
	}
	l.add(host, count{pending: 1})
	return true
}

// isFull reports whether another handshake from host would exceed the total or per-host limit.
func (l *load) isFull(host string) bool {
	return l.total.pending >= l.limit.pending || l.hosts[host].pending >= l.limit.pending/2
}

// busiestHost chooses another host that must give up a pending handshake when the total limit is
// reached, so that the given host can start one. It returns the host with the most pending
// handshakes, provided that the given host has either none or at least two fewer. This way an
// attacker with many addresses can't block another host's first handshake.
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

// tryOpen counts a stream from host as open rather than handshaking, and reports whether the limits
// on open streams allowed that.
func (l *load) tryOpen(host string) bool {
	h := l.hosts[host]
	if l.total.open >= l.limit.open || h.open >= l.limit.open/2 {
		return false
	}
	l.add(host, count{pending: -1, open: 1})
	return true
}

// release frees the slot held by a handshake or an open stream.
func (l *load) release(host string, pending bool) {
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
