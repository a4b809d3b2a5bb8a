package record

// If a record can't hold all jobs, it refers to further pages that do. Package jobs defines their
// content.

// JobPage returns the number of the page of jobs with the given index. Those pages follow the
// locks', because stores recognize a page by the form of its name.
func JobPage(index int) int { return MaxPages + 1 + index }

// JobPages describes the pages of jobs. It is zero if they aren't in use.
type JobPages struct {
	Digests []string `json:"digests"`          // of the pages that match the record's jobs
	Omitted int      `json:"omitted,omitzero"` // the number of jobs that the pages lack too
}

// AreUsed reports whether the next cluster must read the pages.
func (p JobPages) AreUsed() bool { return len(p.Digests) > 0 }

// PagesAfter returns the JobPages of the record that replaces was.
//
// Invariant: a record only begins to refer to the pages once they are written. Until then they may
// be from long ago, and have pauses that were lifted since.
func (j Jobs) PagesAfter(was Record) JobPages {
	if j.ArePagesStored || was.JobPages.AreUsed() {
		return j.Pages
	}
	return JobPages{}
}

// UnstoredJobs returns the number of jobs whose state the next cluster won't find.
func (r Record) UnstoredJobs() int {
	if r.JobPages.AreUsed() {
		return r.JobPages.Omitted
	}
	return r.OmittedJobs
}
