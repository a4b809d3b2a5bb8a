package diagnose

import (
	"maps"
	"slices"

	"github.com/godistlock/distlock/internal/bootstrap/advice"
)

// AddCertificate notes that a certificate of member expires soon or has expired, unless the warning
// is empty.
func (v *Facts) AddCertificate(member, warning string) {
	if warning == "" {
		return
	}
	if v.Certificates == nil {
		v.Certificates = make(map[string]string)
	}
	v.Certificates[member] = warning
}

// certificates adds one finding for each warning, because processes often share a certificate.
func (v *Facts) certificates() {
	members := make(map[string][]string)
	for member, warning := range v.Certificates {
		members[warning] = append(members[warning], member)
	}
	for _, warning := range slices.Sorted(maps.Keys(members)) {
		slices.Sort(members[warning])
		v.warn("a certificate must be renewed", Finding{
			ID: "certificate", Text: "On " + advice.Names(members[warning]) + ", " + warning + ".",
			Help: "Renew it, and restart each process that does not reload it. A process with an expired certificate loses its locks and its vote.",
		})
	}
}
