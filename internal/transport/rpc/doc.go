// Package rpc carries concurrent calls and one-way messages in both directions over one stream. A
// session and its leader exchange many small messages, whose order matters, and a slow or dead peer
// must block neither of them.
//
// Send only queues a frame. Frames that are queued during a write are batched into the next write,
// so many small messages need few system calls. Messages arrive in order and without gaps until the
// connection breaks. It breaks if the peer is silent for BrokenAfter in spite of pings, or if
// MaxQueued bytes wait for it. A Conn never reconnects or resends: the outcome of a pending call is
// then unknown.
//
// Splice joins two connections, so that a process can relay frames unchanged between two others.
// frame.go has the layout of a frame, and revision.go explains how both ends learn which messages
// the other one reads.
package rpc
