package jobs

import (
	"maps"
	"net/url"
	"slices"
)

// Summary is the jobs' state in the form that the witness stores. It is immutable.
type Summary struct {
	HasState bool     // true if at least one job is paused or is a cron job; only set by a Tracker
	Data     []byte   // for the record: at most MaxSaved bytes of JSON, or nil
	Pages    [][]byte // PageCount pages with all jobs, or nil if Data has ample room
	Index    uint64   // the log index of the view that was read; only set by a Tracker

	BeyondRecord Selection // the jobs that aren't in Data
	BeyondPages  Selection // the jobs that are in neither Data nor Pages
	InRecord     Selection // the jobs in Data; only set together with Pages
}

// summarize encodes all for the record. If the record is nearly full, it also has p make pages,
// unless p is nil. It reorders all.
func summarize(all []*savedJob, p *paginator) Summary {
	data, omitted := pack(all)
	s := Summary{Data: data, BeyondRecord: selectionOf(omitted)}
	if hasAmpleRoom := len(omitted) == 0 && len(data) <= maxHealthy; hasAmpleRoom || p == nil {
		s.BeyondPages = s.BeyondRecord
		return s
	}
	isOmitted := func(j *savedJob) bool { return s.BeyondRecord[j.Key] != nil }
	isInRecord := func(j *savedJob) bool { return !isOmitted(j) }
	s.Pages, omitted = p.paginate(all)
	s.BeyondPages = selectionOf(slices.DeleteFunc(omitted, isInRecord))
	s.InRecord = selectionOf(slices.DeleteFunc(slices.Clone(all), isOmitted))
	return s
}

// Selection is a set of saved jobs, by their escaped keys.
type Selection map[string]*savedJob

func selectionOf(jobs []*savedJob) Selection {
	s := make(Selection, len(jobs))
	for _, j := range jobs {
		s[j.Key] = j
	}
	return s
}

// Has reports whether s has the job with the given key.
func (s Selection) Has(key string) bool { return s[url.PathEscape(key)] != nil }

// HasCommand reports whether s has the job with the given key, and that job is paused or triggered.
func (s Selection) HasCommand(key string) bool {
	j := s[url.PathEscape(key)]
	return j != nil && j.hasCommand()
}

// HasPause reports whether s has the job with the given key, and that job is paused.
func (s Selection) HasPause(key string) bool {
	j := s[url.PathEscape(key)]
	return j != nil && j.Paused
}

// Loss describes what is lost with the jobs in s.
func (s Selection) Loss() Loss { return lossOf(slices.SortedFunc(maps.Values(s), byImportance)...) }
