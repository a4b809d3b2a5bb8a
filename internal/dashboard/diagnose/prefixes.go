package diagnose

import (
	"cmp"
	"iter"
	"maps"
	"math"
	"slices"
	"strings"
)

const (
	// keySamples is enough for shares in percent. To count all keys would take much memory, just
	// when that is scarce.
	keySamples = 1000
	// leastSamples is the share from which a prefix is worth naming.
	leastSamples = keySamples / 10
	maxPrefixes  = 3

	keySeparators = "/:.-_@|# "
)

// A Prefix is a key, or the start of keys up to a separator, with its share of the locks' memory.
type Prefix struct {
	Text    string `json:"Text"`
	Percent int    `json:"Percent"`
}

// LargestPrefixes returns the prefixes that take the most memory, the largest first. sizes yields
// keys with their bytes, and is read twice. A prefix is left out if longer ones explain its size:
// "shop/" says nothing beside "shop/mail/" and "shop/order/".
func LargestPrefixes(sizes iter.Seq2[string, int64]) (largest []Prefix) {
	samples := map[string]int{}
	for _, key := range sampleKeys(sizes) {
		for _, prefix := range prefixesOf(key) {
			samples[prefix]++
		}
	}
	unexplained := maps.Clone(samples)
	for _, prefix := range slices.Backward(slices.Sorted(maps.Keys(samples))) { // longer ones first
		n := unexplained[prefix]
		if n < leastSamples {
			continue
		}
		largest = append(largest, Prefix{prefix, (100*samples[prefix] + keySamples/2) / keySamples})
		for _, shorter := range prefixesOf(prefix) {
			unexplained[shorter] -= n
		}
	}
	slices.SortFunc(largest, func(a, b Prefix) int { return cmp.Or(b.Percent-a.Percent, strings.Compare(a.Text, b.Text)) })
	return largest[:min(len(largest), maxPrefixes)]
}

// sampleKeys divides the bytes into keySamples equal parts, and returns the key at one point of
// each. The point varies, because an application may take its kinds of locks in turn.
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

// prefixesOf returns each start of key that ends with a separator, and key itself.
func prefixesOf(key string) (prefixes []string) {
	for i := range len(key) {
		if i == len(key)-1 || strings.IndexByte(keySeparators, key[i]) >= 0 {
			prefixes = append(prefixes, key[:i+1])
		}
	}
	return prefixes
}
