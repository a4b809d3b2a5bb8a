//go:build !linux

package overload

import "time"

// occupy computes for d.
func occupy(d time.Duration) {
	for began := time.Now(); time.Since(began) < d; {
	}
}
