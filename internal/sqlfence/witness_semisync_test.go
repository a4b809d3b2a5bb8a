package sqlfence

import (
	"errors"
	"testing"
)

func TestSemisyncNeedsAReplica(t *testing.T) {
	for name, c := range map[string]struct {
		status, clients string
		want            error
	}{
		"with a replica":                    {"ON", "1", nil},
		"an unresponsive replica":           {"OFF", "1", errCommitsAlone},
		"promoted, or restarted":            {"OFF", "0", errCommitsAlone},
		"no commit yet, or it doesn't wait": {"ON", "0", errCommitsAlone},
	} {
		s := semisync{"x_", map[string]string{"x_status": c.status, "x_clients": c.clients}}
		if err := s.refusal(); !errors.Is(err, c.want) {
			t.Errorf("%s: refusal() = %v, want %v", name, err, c.want)
		}
	}
	if err := (semisync{}).refusal(); err != nil {
		t.Errorf("without replication: refusal() = %v, want nil", err)
	}
}
