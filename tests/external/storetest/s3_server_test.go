package storetest

import (
	"crypto/rand"
	"errors"
	"net/http"
	"os"
	"testing"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/contrib/s3fence"
)

// newBucket returns a new prefix on the server of ".ci/databases s3", or else a bucket of gofakes3.
func newBucket(t *testing.T) *bucket {
	url := os.Getenv("DISTLOCK_TEST_S3")
	if url == "" {
		return serve(t, asItIs)
	}
	transport := &http.Transport{MaxIdleConnsPerHost: 8}
	t.Cleanup(transport.CloseIdleConnections)
	return &bucket{url: url + "/" + rand.Text(), client: &http.Client{Transport: transport}}
}

func TestS3KeepsTheNewerOfTwoConcurrentWrites(t *testing.T) {
	b, ctx := newBucket(t), t.Context()
	for round := range distlock.Fence(20) {
		old, newer := 2*round+1, 2*round+2
		late := make(chan error, 1)
		go func() { late <- s3fence.Put(ctx, b, "state", old, []byte("old")) }() // ends with the test
		must(t, s3fence.Put(ctx, b, "state", newer, []byte("new")))
		if err := <-late; !errors.Is(err, distlock.ErrStaleFence) {
			must(t, err)
		}
		if _, stored, err := s3fence.Get(ctx, b, "state"); stored != newer || err != nil {
			t.Fatalf("the object has fence %d, %v; want %d", stored, err, newer)
		}
	}
}
