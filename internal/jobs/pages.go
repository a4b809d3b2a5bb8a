package jobs

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// This file has both ends of wire.CallJobs. The leader sums up the records, because they have
// locks of each process, and the list of jobs does not grow with the fleet.

// pageBytes is the size at which a page is full. Pages share the connection of a session, and a
// long one would delay its grants and renewals.
const pageBytes = 64 << 10

// maxPageJobs bounds a decoded page. It is never reached, because an Info takes over 64 bytes.
const maxPageJobs = pageBytes / 64

// ListPages returns all jobs in the order of their keys. ask makes one CallJobs.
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

// AnswerPage answers a CallJobs from v.
func AnswerPage(v *raftfsm.View, body []byte) ([]byte, error) {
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

// row is one job of a page. The key is outside the JSON, because it may have any bytes.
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
	last string // the prefix of the record after which the next page begins; "" at the end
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
