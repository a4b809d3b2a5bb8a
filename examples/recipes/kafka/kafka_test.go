package kafka

import (
	"context"
	"fmt"
	"strconv"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/examples/recipes/internal/recipetest"
)

// topic produces and consumes one partition. The test runs only one holder at a time.
type topic struct {
	client *kgo.Client
	fences Fences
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
			admitted := t.fences.Admit(r)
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

func (t topic) update(ctx context.Context, lock *distlock.Lock, change recipetest.Change) error {
	if err := t.send(ctx, Record(lock, nil)); err != nil {
		return err
	}
	n, _ := strconv.ParseInt(t.values[lock.Key()], 10, 64) // 0 for a new key
	return t.send(ctx, Record(lock, fmt.Append(nil, change(n))))
}

func TestPausedHolderCannotWriteLate(t *testing.T) {
	broker, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "stock"))
	recipetest.Must(t, err)
	defer broker.Close()
	client, err := kgo.NewClient(kgo.SeedBrokers(broker.ListenAddrs()...),
		kgo.DefaultProduceTopic("stock"), kgo.ConsumeTopics("stock"), kgo.ProducerLinger(0))
	recipetest.Must(t, err)
	defer client.Close()
	recipetest.PausedHolders(t, recipetest.Resource{Update: topic{client, Fences{}, map[string]string{}}.update})
}
