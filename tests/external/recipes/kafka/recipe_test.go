package kafka

import (
	"context"
	"fmt"
	"strconv"
	"testing"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/tests/external/recipes/internal/proof"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
)

// record returns a record with the lock's key and fence. A nil value only shows the fence.
func record(lock *distlock.Lock, value []byte) *kgo.Record {
	fence := kgo.RecordHeader{Key: "distlock-fence", Value: fmt.Append(nil, lock.Fence())}
	return &kgo.Record{Key: []byte(lock.Key()), Value: value, Headers: []kgo.RecordHeader{fence}}
}

// fences holds the greatest fence that a consumer has seen for each key.
type fences map[string]distlock.Fence

// admit reports whether the consumer may apply r. Call it for every record, in partition order.
func (f fences) admit(r *kgo.Record) bool {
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

// topic produces and consumes one partition. The proof runs only one holder at a time.
type topic struct {
	client *kgo.Client
	fences fences
	values map[string]string
}

// send produces a record and consumes the partition up to that record.
func (t topic) send(ctx context.Context, sent *kgo.Record) error {
	if err := t.client.ProduceSync(ctx, sent).FirstErr(); err != nil {
		return err
	}
	for {
		fetches := t.client.PollRecords(ctx, 1)
		if err := fetches.Err(); err != nil {
			return err
		}
		for _, r := range fetches.Records() {
			admitted := t.fences.admit(r)
			if admitted && r.Value != nil {
				t.values[string(r.Key)] = string(r.Value)
			}
			if r.Offset == sent.Offset {
				if !admitted {
					return distlock.ErrStaleFence
				}
				return nil
			}
		}
	}
}

func (t topic) update(ctx context.Context, lock *distlock.Lock, change proof.Change) error {
	if err := t.send(ctx, record(lock, nil)); err != nil {
		return err
	}
	n, _ := strconv.ParseInt(t.values[lock.Key()], 10, 64) // 0 for a new key
	return t.send(ctx, record(lock, fmt.Append(nil, change(n))))
}

func TestPausedHolderCannotWriteLate(t *testing.T) {
	broker, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "stock"))
	proof.Must(t, err)
	defer broker.Close()
	client, err := kgo.NewClient(kgo.SeedBrokers(broker.ListenAddrs()...),
		kgo.DefaultProduceTopic("stock"), kgo.ConsumeTopics("stock"), kgo.ProducerLinger(0))
	proof.Must(t, err)
	defer client.Close()
	proof.Run(t, proof.Resource{Update: topic{client, fences{}, map[string]string{}}.update})
}
