package backend

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/transport/rpc"
	"github.com/godistlock/distlock/internal/wire"
)

func TestTheLedgerIsBoundedAndForgetsAfterAnHour(t *testing.T) {
	var l ledger
	state := stateWith(t, 1, 1, wire.RequestOptions{})
	now := time.Now()
	for i := range 2000 {
		now = now.Add(3 * time.Second)
		keys := wire.WorstKeys{{Key: fmt.Appendf(nil, "%-*d", wire.MaxKey, i), GaveUp: 1}}
		l.add(&report{Member: fmt.Sprint(i), Calls: wire.CallStats{All: 1, Keys: keys}}, state, now)
	}
	l.dropExpired(state)
	hour, _ := l.copyHour(now)
	body, _ := json.Marshal(hour)
	if got, err := decode[[]period](body); err != nil || len(got) != maxPeriods || len(body) > rpc.MaxBody {
		t.Errorf("a copy has %d periods in %d bytes: %v", len(got), len(body), err)
	}
	if r := l.sum(state, now); r.Minute.All != 20 || len(r.Hour) != wire.MaxReported || len(l.holdings) > 0 {
		t.Errorf("%d calls, %d keys, %d processes", r.Minute.All, len(r.Hour), len(l.holdings))
	}
	if r := l.sum(state, now.Add(time.Hour)); r.Minute.All+len(r.Hour) > 0 {
		t.Errorf("an hour later: %d calls, %d keys", r.Minute.All, len(r.Hour))
	}
}
