//go:build linux

package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// pingInterval does not divide the usual intervals of requests, so pings meet all their phases.
const pingInterval = 23 * time.Millisecond

// ping measures round trips from the client's host to the first server's, in ms, until ctx ends.
// It measures at least one. The kernel answers, and notes when the answer arrives, so the figures
// do not include the wake-up of a host's process.
func (n *network) ping(ctx context.Context) (roundTrips []float64, err error) {
	var conn *net.IPConn
	err = n.namespaces[clientHost].run(func() (err error) {
		conn, err = net.DialIP("ip4:1", nil, &net.IPAddr{IP: hostIP(0).AsSlice()})
		return err
	})
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	if err := enableTimestamps(conn); err != nil {
		return nil, err
	}
	for len(roundTrips) == 0 || ctx.Err() == nil {
		roundTrip, err := echo(conn)
		if err != nil {
			return nil, fmt.Errorf("ping: %w", err)
		}
		roundTrips = append(roundTrips, roundTrip.Seconds()*1000)
		pause(ctx, pingInterval)
	}
	return roundTrips, nil
}

func enableTimestamps(conn *net.IPConn) error {
	raw, err := conn.SyscallConn()
	if err != nil {
		return err
	}
	controlErr := raw.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_TIMESTAMPNS, 1)
	})
	return errors.Join(controlErr, err)
}

// echo sends an ICMP echo request, and returns the time until the reply.
func echo(conn *net.IPConn) (time.Duration, error) {
	const echoRequest, echoReply = 8, 0
	if err := conn.SetDeadline(time.Now().Add(5 * time.Second)); err != nil {
		return 0, err
	}
	sent := time.Now()
	// The message has a type, a code, a checksum, an identifier and a sequence number.
	if _, err := conn.Write([]byte{echoRequest, 0, 0xf7, 0xff, 0, 0, 0, 0}); err != nil {
		return 0, err
	}
	var arrived unix.Timespec
	reply := make([]byte, maxPacket)
	control := make([]byte, unix.CmsgSpace(binary.Size(arrived)))
	for {
		if _, _, _, _, err := conn.ReadMsgIP(reply, control); err != nil {
			return 0, err
		}
		if reply[ipHeaderSize] == echoReply {
			_, err := binary.Decode(control[unix.CmsgLen(0):], binary.NativeEndian, &arrived)
			return time.Unix(arrived.Unix()).Sub(sent), err
		}
	}
}
