//go:build long && unix && !linux

package process

import "testing"

// threeInNamespaces returns nil: only Linux has network namespaces.
func threeInNamespaces(*testing.T, bool) *fleet { return nil }
