package diagnose

import (
	"cmp"
	"iter"
	"maps"
	"math"
	"slices"
	"sort"
	"strings"
)

const (
	// keySamples is how many keys are sampled, which is enough to estimate whole percentages. Counting
	// every key would use a lot of memory just when it is scarce.
	keySamples = 1000
	// leastSamples is the minimum number of samples for a prefix to be worth reporting.
	leastSamples = keySamples / 10
	maxPrefixes  = 3

	keySeparators = "/:.-_@|# "
)

// A Prefix is a key prefix and the percentage of lock memory that its keys use. The prefix either
// ends in a separator or is a whole key.
type Prefix struct {
	Text    string `json:"Text"`
	Percent int    `json:"Percent"`
}

// LargestPrefixes returns the key prefixes that use the most memory, largest first. The sequence
// yields keys with their sizes in bytes, and is iterated twice. A prefix is omitted if longer ones
// account for its size: "shop/" adds nothing to "shop/mail/" and "shop/order/".
func LargestPrefixes(sizes iter.Seq2[string, int64]) (largest []Prefix) {
	samples := map[string]int{}
	for _, key := range sampleKeys(sizes) {
		for _, prefix := range prefixesOf(key) {
			samples[prefix]++
		}
	}
	unexplained := maps.Clone(samples)
	// Reverse order visits each prefix before the shorter ones that it extends.
	for _, prefix := range slices.Backward(slices.Sorted(maps.Keys(samples))) {
		n := unexplained[prefix]
		if n < leastSamples {
			continue
		}
		largest = append(largest, Prefix{prefix, (100*samples[prefix] + keySamples/2) / keySamples})
		for _, shorter := range prefixesOf(prefix) {
			unexplained[shorter] -= n
		}
	}
	sort.Slice(largest, func(i, j int) bool {
		a, b := largest[i], largest[j]
		return cmp.Or(b.Percent-a.Percent, strings.Compare(a.Text, b.Text)) < 0
	})
	return largest[:min(len(largest), maxPrefixes)]
}

// sampleKeys samples keys with a probability proportional to their size. It lays the keys end to
// end, divides the bytes into keySamples equal parts, and picks one key from each part. The
// position within each part varies, so that an application that acquires locks in a repeating
// pattern doesn't skew the sample.
func sampleKeys(sizes iter.Seq2[string, int64]) (keys []string) {
	var total, passed float64
	for _, size := range sizes {
		total += float64(size)
	}
	next := 0.0
	for key, size := range sizes {
		passed += float64(size)
		for next < passed {
			keys = append(keys, key)
			part := float64(len(keys))
			next = (part + math.Mod(part*math.Phi, 1)) * total / keySamples
		}
	}
	return keys
}

// prefixesOf returns every prefix of key that ends in a separator, and key itself.
func prefixesOf(key string) (prefixes []string) {
	for i := range len(key) {
		if i == len(key)-1 || strings.IndexByte(keySeparators, key[i]) >= 0 {
			prefixes = append(prefixes, key[:i+1])
		}
	}
	return prefixes
}
