package distlock

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"
)

func joinAlone(t *testing.T) *Cluster {
	t.Helper()
	c, err := Join(Config{Bind: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func TestBackupAndRestoreAreUnsupported(t *testing.T) {
	c := joinAlone(t)
	for _, want := range []error{errors.ErrUnsupported, ErrClosed} {
		var backup strings.Builder
		if err := c.Backup(t.Context(), &backup); !errors.Is(err, want) || backup.Len() > 0 {
			t.Errorf("Backup wrote %q and returned %v, want %v", &backup, err, want)
		}
		if err := c.Restore(t.Context(), strings.NewReader("state")); !errors.Is(err, want) {
			t.Errorf("Restore: %v, want %v", err, want)
		}
		c.Close()
	}
}

func TestStrangersAreTheRejectedPeers(t *testing.T) {
	c := joinAlone(t)
	untilRejected, cancel := context.WithCancel(t.Context())
	go func() { // ends with the test
		defer cancel()
		for len(c.Status().Rejected) == 0 && untilRejected.Err() == nil {
			time.Sleep(time.Millisecond)
		}
	}()
	other, err := JoinContext(untilRejected, Config{Bind: "127.0.0.1:0", Group: "other", Peers: []string{c.Status().Addr}})
	if err == nil {
		other.Close()
		t.Fatal("a process of another group has joined")
	}
	w := httptest.NewRecorder()
	c.Handler().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/status", nil))
	var status struct{ Rejected, Strangers []RejectedPeer }
	if err := json.Unmarshal(w.Body.Bytes(), &status); err != nil {
		t.Fatal(err)
	}
	if len(status.Strangers) == 0 || !slices.Equal(status.Strangers, status.Rejected) {
		t.Errorf("Strangers are %+v, and Rejected %+v", status.Strangers, status.Rejected)
	}
}
