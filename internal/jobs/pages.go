package jobs

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// This file implements the client and server sides of wire.CallJobs. The leader summarizes the
// records instead of sending them, because a record has locks for every process, whereas the
// summary doesn't grow with the fleet.

// pageBytes is the size at which a page is considered full. Pages share the session's connection,
// so a large one would delay grants and renewals.
const pageBytes = 64 << 10

// maxPageJobs is the most jobs that we accept when decoding a page. A valid page never has that
// many, because each encoded Info takes more than 64 bytes.
const maxPageJobs = pageBytes / 64

// ListPages fetches every page and returns all jobs, sorted by key. The ask function performs one
// CallJobs RPC.
func ListPages(now time.Time, ask func(body []byte) ([]byte, error)) (all []Info, _ error) {
	for after := ""; ; {
		w := wire.NewWriter()
		w.String(after)
		w.Int(now.UnixMicro())
		reply, err := ask(w.Bytes())
		if err != nil {
			return nil, err
		}
		p, err := decodePage(reply)
		if err != nil {
			return nil, err
		}
		all = append(all, p.jobs...)
		if p.last == "" {
			slices.SortFunc(all, byKey)
			return all, nil
		}
		after = p.last
	}
}

// HandlePage serves a CallJobs request from v. unstored has the jobs that the witness lacks.
func HandlePage(v *raftfsm.View, unstored Selection, body []byte) ([]byte, error) {
	r := wire.NewReader(body)
	after := r.String(wire.MaxKey)
	now := time.UnixMicro(r.Int())
	if err := r.End(); err != nil {
		return nil, err
	}
	var (
		rows []row
		size int
		last string
	)
	for prefix, info := range infos(v, after, now) {
		info.Unstored = unstored.Has(info.Key)
		encoded, err := json.Marshal(info)
		if err != nil {
			return nil, err
		}
		rows = append(rows, row{key: info.Key, info: encoded})
		size += len(info.Key) + len(encoded)
		if size >= pageBytes {
			last = prefix
			break
		}
	}
	return encodePage(rows, last), nil
}

// row is one job in a page. The key is sent outside the JSON because it may contain arbitrary
// bytes.
type row struct {
	key  string
	info []byte
}

func encodePage(rows []row, last string) []byte {
	w := wire.NewWriter()
	w.Array(len(rows))
	for _, row := range rows {
		w.Array(2)
		w.String(row.key)
		w.Blob(row.info)
	}
	w.String(last)
	return w.Bytes()
}

type page struct {
	jobs []Info
	last string // prefix of the record after which the next page starts; "" on the last page
}

func decodePage(body []byte) (p page, _ error) {
	r := wire.NewReader(body)
	for range r.Array(maxPageJobs) {
		f := r.Fields("job", 2)
		info := Info{Key: r.String(wire.MaxKey)}
		if err := json.Unmarshal(r.Blob(wire.MaxFrame), &info); err != nil {
			r.Fail("job %q: %v", info.Key, err)
			break
		}
		f.End()
		p.jobs = append(p.jobs, info)
	}
	p.last = r.String(wire.MaxKey)
	return p, r.End()
}
