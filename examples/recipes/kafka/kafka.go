// Package kafka checks fencing tokens in Kafka consumers. A broker can't reject a stale record, so
// every consumer has to drop it. A transactional.id is no substitute, because the producer that
// initialized last may be a stale holder.
//
// Before reading state, produce Record(lock, nil) and consume up to it. Consuming up to a record is
// also how its producer finds out whether it was admitted.
//
// Keep each key in one partition, because records are ordered only within a partition. Don't
// compact the topic: compaction could keep a stale record and discard the valid one. The same
// approach works with any broker that delivers a key's messages in order.
package kafka

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/godistlock/distlock"
)

// Record returns a record carrying lock's key and token. A nil value only announces the token.
func Record(lock *distlock.Lock, value []byte) *kgo.Record {
	fence := kgo.RecordHeader{Key: "distlock-fence", Value: fmt.Append(nil, lock.Fence())}
	return &kgo.Record{Key: []byte(lock.Key()), Value: value, Headers: []kgo.RecordHeader{fence}}
}

// Fences holds the highest token that a consumer has seen for each key. Persist it atomically with
// the consumer's state and offset.
type Fences map[string]distlock.Fence

// Admit reports whether the consumer may apply r. Call it for every record, in partition order.
func (f Fences) Admit(r *kgo.Record) bool {
	for _, header := range r.Headers {
		if header.Key != "distlock-fence" {
			continue
		}
		fence, err := distlock.ParseFence(string(header.Value))
		if err == nil && fence >= f[string(r.Key)] {
			f[string(r.Key)] = fence
			return true
		}
	}
	return false
}
