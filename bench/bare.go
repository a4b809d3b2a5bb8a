package main

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"time"
)

// The bare program has the messages and syncs of a durable commit, and nothing else. A caller sends
// a message to the leader. The leader passes it to two followers, and all three write it to disk.
// The leader answers when its own copy and one more are durable.

const (
	bareMessage = 128 // bytes; a message begins with its number
	bareRecord  = 512 // bytes on disk, as in the library's log
)

// bare configures one process of the bare program.
type bare struct {
	Bind      string   `json:"bind"`
	File      string   `json:"file"`
	Followers []string `json:"followers,omitempty"` // set for the leader
}

// bareLog overwrites the records of a file in turn.
type bareLog struct {
	file   *os.File
	record [bareRecord]byte
	next   int64
}

func openBareLog(path string) (*bareLog, error) {
	f, err := os.Create(path) // stays open until the process ends
	if err != nil {
		return nil, err
	}
	for range pages { // allocates the blocks, as the library does
		if _, err := f.Write(make([]byte, page)); err != nil {
			return nil, err
		}
	}
	return &bareLog{file: f}, f.Sync()
}

func (l *bareLog) append(message []byte) error {
	copy(l.record[:], message)
	l.next = (l.next + bareRecord) % (page * pages)
	if _, err := l.file.WriteAt(l.record[:], l.next); err != nil {
		return err
	}
	return syncData(l.file)
}

// serveBare starts a leader or a follower, which serves until the process ends.
func serveBare(cfg *bare) error {
	log, err := openBareLog(cfg.File)
	if err != nil {
		return err
	}
	commit := log.append
	if len(cfg.Followers) > 0 {
		if commit, err = leadBare(log, cfg.Followers); err != nil {
			return err
		}
	}
	l, err := net.Listen("tcp", cfg.Bind)
	if err != nil {
		return err
	}
	go func() { // ends with the process
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			answerBare(c, commit)
		}
	}()
	return nil
}

// answerBare commits and answers messages. A follower that is behind commits all that have arrived
// with one sync. An error closes c, so the caller sees it.
func answerBare(c net.Conn, commit func([]byte) error) {
	defer c.Close()
	buf := make([]byte, 64*bareMessage)
	for {
		n, err := io.ReadAtLeast(c, buf, bareMessage)
		if rest := n % bareMessage; err == nil && rest > 0 {
			_, err = io.ReadFull(c, buf[n:n+bareMessage-rest])
			n += bareMessage - rest
		}
		if err != nil || commit(buf[n-bareMessage:n]) != nil {
			return
		}
		if _, err := c.Write(buf[n-bareMessage : n]); err != nil {
			return
		}
	}
}

// leadBare connects to the followers, and returns the leader's commit.
func leadBare(log *bareLog, addrs []string) (commit func([]byte) error, err error) {
	var followers []net.Conn
	acks := make(chan uint64, 64) // the numbers of stored messages; 0 after an error
	for _, addr := range addrs {
		c, err := net.Dial("tcp", addr)
		if err != nil {
			return nil, err
		}
		followers = append(followers, c)
		go func() { // ends with the follower or the process
			for ack := make([]byte, bareMessage); ; acks <- binary.BigEndian.Uint64(ack) {
				if _, err := io.ReadFull(c, ack); err != nil {
					acks <- 0
					return
				}
			}
		}()
	}
	var number uint64
	return func(message []byte) error {
		number++
		binary.BigEndian.PutUint64(message, number)
		for _, c := range followers {
			if _, err := c.Write(message); err != nil {
				return err
			}
		}
		if err := log.append(message); err != nil {
			return err
		}
		for {
			switch <-acks {
			case number:
				return nil
			case 0:
				return errors.New("a follower has failed")
			}
		}
	}, nil
}

// callBare is one caller of the bare leader at addr. Two commits count as a pair.
func callBare(ctx context.Context, addr string, l *load) (*rate, error) {
	c, err := net.Dial("tcp", addr)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	var commits []time.Duration
	message := make([]byte, bareMessage)
	from := time.Now().Add(l.Warm)
	for asked := time.Now(); len(commits) == 0 || asked.Before(from.Add(l.Measure)); asked = time.Now() {
		if _, err := c.Write(message); err != nil {
			return nil, err
		}
		if _, err := io.ReadFull(c, message); err != nil {
			return nil, err
		}
		if !asked.Before(from) {
			commits = append(commits, time.Since(asked))
		}
	}
	slices.Sort(commits)
	return &rate{PerSecond: float64(len(commits)) / 2 / l.Measure.Seconds(), P50: quantile(commits, 0.5)}, nil
}
