package kube

import (
	"crypto/sha256"
	"fmt"
	"regexp"
	"strings"
)

const maxGroup = 64 // maximum length of Config.Group, in bytes

// pageName matches the name of a page of long locks, and splits it into the group and the rest.
var pageName = regexp.MustCompile(`(?s)^(.+)(\.locks-[0-9]+)$`)

// leaseName returns the name of group's Lease. That is group itself if it's a valid Kubernetes
// name, and otherwise a sanitized form with a hash. The latter is always longer than any
// Config.Group, so two groups never share a Lease. A page's Lease is named after its group's, so
// that one replacement adapts all the names in a Role.
func leaseName(group string) string {
	if m := pageName.FindStringSubmatch(group); m != nil && len(group) <= maxGroup {
		return leaseName(m[1]) + m[2]
	}
	if len(group) <= maxGroup && isSubdomain(group) {
		return group
	}
	words := strings.FieldsFunc("group "+strings.ToLower(group[:min(len(group), maxGroup)]), func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < '0' || r > '9')
	})
	return fmt.Sprintf("%s-%x", strings.Join(words, "-"), sha256.Sum256([]byte(group)))
}

// isSubdomain reports whether name is a sequence of dot-separated DNS labels.
func isSubdomain(name string) bool {
	for label := range strings.SplitSeq(name, ".") {
		if !isLabel(label) {
			return false
		}
	}
	return true
}

// isLabel reports whether name has the form of a DNS label. It allows any length, as Kubernetes
// does for the labels of a subdomain.
func isLabel(name string) bool {
	const allowed = "abcdefghijklmnopqrstuvwxyz0123456789-"
	return name != "" && strings.Trim(name, allowed) == "" && strings.Trim(name, "-") == name
}
