package diagnose

import "testing"

func TestMemoryIsRedWhileAllLocksAreRefused(t *testing.T) {
	for name, c := range map[string]struct {
		memory Memory
		want   Level
	}{
		"the reserve is left":    {Memory{Used: 120, Limit: 100, RefusesDetached: true}, Warn},
		"the reserve is used up": {Memory{Used: 100, Limit: 100, RefusesDetached: true, RefusesAll: true}, Bad},
	} {
		v := Facts{Memory: c.memory}
		v.Proven = true
		if got := Diagnose(v).Verdict; got.Level != c.want {
			t.Errorf("%s: the verdict is %v, want %s", name, got, c.want)
		}
	}
}
