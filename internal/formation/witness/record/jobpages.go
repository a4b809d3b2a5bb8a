package record

import "slices"

// If a record can't hold all jobs, it refers to further pages that do. Package jobs defines their
// content.

// JobPage returns the number of the page of jobs with the given index. Those pages follow the
// locks', because stores recognize a page by the form of its name.
func JobPage(index int) int { return MaxPages + 1 + index }

// JobPages describes the pages of jobs. It is zero if they aren't in use.
type JobPages struct {
	// Digests identifies the pages that match the record's jobs. It has "" for a page that the record
	// doesn't refer to.
	Digests []string `json:"digests"`
	Omitted int      `json:"omitted,omitzero"` // the number of jobs that the pages lack too
}

// AreUsed reports whether the next cluster must read some of the pages.
func (p JobPages) AreUsed() bool {
	return slices.ContainsFunc(p.Digests, func(digest string) bool { return digest != "" })
}

// Includes reports whether the next cluster must read the page with the given index.
func (p JobPages) Includes(index int) bool { return index < len(p.Digests) && p.Digests[index] != "" }

// PagesAfter returns the JobPages of the record that replaces was.
//
// Invariant: a record only begins to refer to a page once it is written. Until then it may be from
// long ago, and have pauses that were lifted since. That includes a page that an operator has given
// up. If the store keeps refusing it, every later cluster would otherwise need the operator again.
func (j Jobs) PagesAfter(was Record) JobPages {
	if j.ArePagesStored {
		return j.Pages
	}
	pages := JobPages{Digests: slices.Clone(j.Pages.Digests), Omitted: j.Pages.Omitted}
	for i := range pages.Digests {
		if !was.JobPages.Includes(i) || slices.Contains(j.GivenUpPages, i) {
			pages.Digests[i] = ""
		}
	}
	if !pages.AreUsed() {
		return JobPages{}
	}
	return pages
}

// UnstoredJobs returns the number of jobs whose state the next cluster won't find.
func (r Record) UnstoredJobs() int {
	if r.JobPages.AreUsed() {
		return r.JobPages.Omitted
	}
	return r.OmittedJobs
}
