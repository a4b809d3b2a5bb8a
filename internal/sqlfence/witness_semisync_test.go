package sqlfence

import (
	"strings"
	"testing"
)

func TestSemisyncIsJudged(t *testing.T) {
	const safe = "timeout=4294967295 wait_no_replica=ON status=ON clients=1 yes_tx=7 "
	for name, c := range map[string]struct {
		values, advice string
		refused        bool
	}{
		"safe":                      {},
		"MariaDB's longest timeout": {values: "timeout=18446744073709551615"},
		"default":                   {values: "timeout=10000", advice: "raise x_timeout from 10000 to 4294967295"},
		"MySQL does not wait":       {values: "wait_no_replica=OFF", advice: "set x_wait_no_replica=ON"},
		"silent replica":            {values: "status=OFF", advice: "attach a semisynchronous replica", refused: true},
		"promoted":                  {values: "status=OFF clients=0 yes_tx=0", advice: "attach a semisynchronous replica"},
		"MariaDB does not wait": {
			values: "wait_no_slave=OFF clients=0", advice: "attach a semisynchronous replica, and set x_wait_no_slave=ON", refused: true,
		},
	} {
		s := semisync{"x_", map[string]string{}}
		for pair := range strings.FieldsSeq(safe + c.values) {
			key, value, _ := strings.Cut(pair, "=")
			s.values[s.prefix+key] = value
		}
		if _, advice, _ := strings.Cut(s.risk(), "; "); advice != c.advice || (s.refusal() != nil) != c.refused {
			t.Errorf("%s: got risk %q and refusal %v, want advice %q and refused = %t", name, s.risk(), s.refusal(), c.advice, c.refused)
		}
	}
	if off := (semisync{}); off.risk() != "" || off.refusal() != nil {
		t.Errorf("without replication: got risk %q and refusal %v, want neither", off.risk(), off.refusal())
	}
}
