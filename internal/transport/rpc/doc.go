// Package rpc multiplexes concurrent calls and one-way messages over a bidirectional stream. A
// session and its leader exchange many small, ordered messages, and neither may block on a slow or
// dead peer.
//
// Send only queues a frame. Frames queued during one write are batched into the next write to save
// system calls. Messages arrive in order and without gaps until the connection breaks. It breaks if
// the peer is unresponsive for BrokenAfter despite pings, or if the send queue would exceed
// MaxQueued bytes. A Conn never reconnects or resends, so the outcome of pending calls is then
// unknown.
//
// Splice joins two connections so that a process can relay frames unchanged. See frame.go for the
// frame layout, and revision.go for how each side learns which messages the other supports.
package rpc
