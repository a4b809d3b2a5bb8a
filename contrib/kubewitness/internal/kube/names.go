package kube

import (
	"crypto/sha256"
	"fmt"
	"strings"
)

const maxGroup = 64 // the bytes of the longest Config.Group

// leaseName returns group if that is a valid name. Any other result is longer than a Config.Group,
// so two groups never share a Lease.
func leaseName(group string) string {
	if len(group) <= maxGroup && isSubdomain(group) {
		return group
	}
	words := strings.FieldsFunc("group "+strings.ToLower(group[:min(len(group), maxGroup)]), func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < '0' || r > '9')
	})
	return fmt.Sprintf("%s-%x", strings.Join(words, "-"), sha256.Sum256([]byte(group)))
}

// isSubdomain reports whether name consists of labels with dots between them.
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
