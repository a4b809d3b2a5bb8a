package jobs

import (
	"bytes"
	"compress/flate"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"sort"
)

// The witness record has room for about 70 jobs. When it is nearly full, all jobs are also stored
// in compressed pages, and the record has a digest of each page. The record keeps its own selection
// of jobs, because a store may refuse the pages, and because v1.0.0-rc.9 reads nothing else.
//
// Invariant: a page only counts as the final state of a clean shutdown if it has the digest in that
// shutdown's record. Any other page is restored as after a takeover, which repeats no run however
// old the page is. So no late, lost or failed write of a page can repeat a tick.

const (
	// PageCount is the number of pages. It is fixed, so that a job never moves. Pages are written
	// independently, and a job that moved could be in neither page when the cluster fails.
	PageCount = 8
	// MaxPage is the maximum size of a page in bytes. It must not exceed record.PageRoom.
	MaxPage = 12000
	// maxHealthyPage is to a page what maxHealthy is to the record. The rest is enough to mark every
	// job as failed, because those marks compress well.
	maxHealthyPage = MaxPage - MaxPage/8
	// maxInPage limits the work for each heartbeat, however many jobs there are.
	maxInPage = 400
	// maxPageText limits the JSON of a page. It allows for the longest keys.
	maxPageText = maxInPage * maxHealthy
)

// paginator divides jobs into pages. It only compresses the pages that have changed since its last
// call. The zero value is ready to use.
type paginator struct {
	compressor *flate.Writer
	pages      [PageCount]packedPage
}

// packedPage is the result of packing the jobs that belong in one page.
type packedPage struct {
	jobs []*savedJob // most important first
	kept int         // how many of them are in data
	data []byte
}

// paginate returns the pages for all, and the jobs that fit in none. The jobs must be sorted by
// importance, and must not change afterwards.
func (p *paginator) paginate(all []*savedJob) (pages [][]byte, omitted []*savedJob) {
	var groups [PageCount][]*savedJob
	for _, j := range all {
		if !j.hasOnlyDeaths() {
			i := crc32.ChecksumIEEE([]byte(j.Key)) % PageCount
			groups[i] = append(groups[i], j)
		}
	}
	for i, group := range groups {
		page := &p.pages[i]
		if page.data == nil || !slices.Equal(page.jobs, group) {
			*page = p.pack(group)
		}
		pages = append(pages, page.data)
		omitted = append(omitted, group[page.kept:]...)
	}
	return pages, omitted
}

// pack keeps the longest prefix of group that fits in a page while healthy, and then adds as much
// detail as fits. As in the record, a failure thus never displaces a job.
func (p *paginator) pack(group []*savedJob) packedPage {
	overflows := func(n int) bool { return len(p.compress(group[:n], asIfHealthy)) > maxHealthyPage }
	page := packedPage{jobs: group, kept: min(len(group), maxInPage)}
	if overflows(page.kept) {
		page.kept = sort.Search(page.kept, overflows) - 1
	}
	for level := withLastRun; page.data == nil || len(page.data) > MaxPage; level-- {
		page.data = p.compress(group[:page.kept], level)
	}
	return page
}

// compress returns the jobs as a JSON array in the DEFLATE format.
func (p *paginator) compress(jobs []*savedJob, level detail) []byte {
	items := make([][]byte, len(jobs))
	for i, j := range jobs {
		items[i] = j.encode(level)
	}
	// Nothing here can fail: the level is valid, and a Buffer accepts every write.
	if p.compressor == nil {
		p.compressor, _ = flate.NewWriter(nil, flate.DefaultCompression)
	}
	var page bytes.Buffer
	p.compressor.Reset(&page)
	_, _ = p.compressor.Write(arrayOf(items))
	_ = p.compressor.Close()
	return page.Bytes()
}

func decompress(page []byte) (jobs []savedJob, _ error) {
	text := io.LimitReader(flate.NewReader(bytes.NewReader(page)), maxPageText)
	err := json.NewDecoder(text).Decode(&jobs)
	return jobs, err
}

// IsIntact reports whether Merge can read page.
func IsIntact(page []byte) bool {
	_, err := decompress(page)
	return err == nil
}

// Digests returns what identifies the content of each page.
func Digests(pages [][]byte) (digests []string) {
	for _, page := range pages {
		digests = append(digests, fmt.Sprintf("%.8x", sha256.Sum256(page)))
	}
	return digests
}

// Merge adds the jobs in pages to data, which comes from the record that has the given digests. The
// result is for Restore or RestoreRecent. Merge also returns how many pages are missing or damaged.
//
// A page with another digest may be older than the record, so it only adds the jobs that the record
// lacks.
func Merge(data []byte, pages [][]byte, digests []string) (merged []byte, missing int) {
	var all []savedJob
	if data != nil && json.Unmarshal(data, &all) != nil {
		return data, 0 // Restore reports that
	}
	inRecord := map[string]int{}
	for i, j := range all {
		inRecord[j.Key] = i
	}
	for n, digest := range Digests(pages) {
		inPage, err := decompress(pages[n])
		if err != nil {
			missing++
			continue
		}
		for _, j := range inPage {
			j.IsStale = !slices.Contains(digests, digest)
			if i, found := inRecord[j.Key]; !found {
				all = append(all, j)
			} else if !j.IsStale { // the page has more room for details
				all[i] = j
			}
		}
	}
	merged, _ = json.Marshal(all) // can't fail: all times were decoded from valid JSON
	return merged, missing
}
