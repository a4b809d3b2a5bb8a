package main

import (
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"time"
)

// baseline holds the latencies of the machine itself, which bound all other results from below.
type baseline struct {
	fsync []time.Duration // of 4 KiB written in place
	trip  []time.Duration // round trip over loopback TCP
}

// baselineTime is the duration of one sample of each latency.
const baselineTime = 150 * time.Millisecond

// sample adds measurements of both latencies.
func (g *baseline) sample(folder string) error {
	return errors.Join(g.sampleFsync(filepath.Join(folder, "baseline")), g.sampleTrip())
}

func (g *baseline) medians() (fsync, trip time.Duration) { return median(g.fsync), median(g.trip) }

const (
	page  = 4 << 10
	pages = 256
)

// sampleFsync overwrites pages of a file and syncs after each. The blocks are already allocated, as
// most blocks of the Raft log are.
func (g *baseline) sampleFsync(path string) (err error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	buf := make([]byte, page)
	if info, err := f.Stat(); err != nil || info.Size() < page*pages {
		if _, err := f.WriteAt(make([]byte, page*pages), 0); err != nil {
			return err
		}
		if err := f.Sync(); err != nil {
			return err
		}
	}
	for i, end := 0, time.Now().Add(baselineTime); time.Now().Before(end); i++ {
		buf[0]++
		began := time.Now()
		if _, err := f.WriteAt(buf, int64(i%pages)*page); err != nil {
			return err
		}
		if err := f.Sync(); err != nil {
			return err
		}
		g.fsync = append(g.fsync, time.Since(began))
	}
	return nil
}

// sampleTrip measures round trips of 64 bytes.
func (g *baseline) sampleTrip() (err error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	echoed := make(chan error, 1)
	go func() { // ends with the connection that is dialled below, or with l
		defer l.Close()
		c, err := l.Accept()
		if err == nil {
			_, err = io.Copy(c, struct{ io.Reader }{c}) // avoid splice, which members do not use
			err = errors.Join(err, c.Close())
		}
		echoed <- err
	}()
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		return errors.Join(err, l.Close(), <-echoed)
	}
	defer func() { err = errors.Join(err, c.Close(), <-echoed) }()
	buf := make([]byte, 64)
	for end := time.Now().Add(baselineTime); time.Now().Before(end); {
		began := time.Now()
		if _, err := c.Write(buf); err != nil {
			return err
		}
		if _, err := io.ReadFull(c, buf); err != nil {
			return err
		}
		g.trip = append(g.trip, time.Since(began))
	}
	return nil
}
