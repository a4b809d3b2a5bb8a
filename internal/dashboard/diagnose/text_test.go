package diagnose

import (
	"testing"
	"time"
)

func TestAge(t *testing.T) {
	for d, want := range map[time.Duration]string{
		59 * time.Second: "59 s", 59 * time.Minute: "59 min", time.Hour: "1 h", 70 * time.Minute: "1 h 10 min",
		119 * time.Minute: "1 h 59 min", 48 * time.Hour: "2 days", 71 * time.Hour: "2 days 23 h",
	} {
		if got := Age(d); got != want {
			t.Errorf("Age(%s) = %q, want %q", d, got, want)
		}
	}
}
