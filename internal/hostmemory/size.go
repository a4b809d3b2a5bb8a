package hostmemory

import (
	"errors"
	"math"
	"strconv"
	"strings"
)

// minMillibytes is the smallest number for which the suffix "m" means thousandths of a byte, as in
// Kubernetes, which prints 0.1Gi as 107374182400m. For smaller numbers it means megabytes, as in
// Docker. This is unambiguous: no machine has a billion megabytes, and less than a billion
// millibytes would be below MinState.
const minMillibytes = 1e9

// ParseSize converts a size such as 67108864, 6.7108864e+07, 64MiB, 64Mi, 64 MB or 1.5g to bytes.
// As in Kubernetes, units containing an i are powers of 1024, and the others are powers of 1000.
func ParseSize(text string) (int64, error) {
	units := map[string]float64{
		"": 1, "k": 1e3, "m": 1e6, "g": 1e9, "t": 1e12,
		"ki": 1 << 10, "mi": 1 << 20, "gi": 1 << 30, "ti": 1 << 40,
	}
	suffix := strings.TrimLeft(text, "0123456789.eE+")
	number, err := strconv.ParseFloat(strings.TrimSuffix(text, suffix), 64)
	unit, isKnown := units[strings.TrimSuffix(strings.ToLower(strings.TrimSpace(suffix)), "b")]
	if err != nil || !isKnown {
		return 0, errors.New("it is not a size, such as 64MiB, 64MB or a number of bytes")
	}
	if suffix == "m" && number >= minMillibytes {
		unit = 1e-3
	}
	bytes := math.Ceil(number * unit) // round up, because 0 would select the default
	if bytes >= math.MaxInt64 {
		return 0, errors.New("it is too large; use a size such as 64MiB")
	}
	return int64(bytes), nil
}
