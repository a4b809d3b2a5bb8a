package replica

import (
	"fmt"
	"slices"
	"sync"

	"github.com/godistlock/distlock/internal/base"
	"github.com/hashicorp/raft"
)

// Bug (hazard 16): to verify that a membership change is based on the current configuration, Raft
// needs the caller to pass that configuration's index. But GetConfiguration always returns index 0,
// which disables the check.
//
// Workaround: the replica learns the index by observing Raft's writes to the log and snapshot
// stores.

// configurations tracks the index of each Raft configuration in the log and in the newest snapshot.
// It learns them by observing Raft's writes, so Raft must be started with the stores returned by
// its Log and Snapshots methods. It is safe for concurrent use.
type configurations struct {
	log     raft.LogStore
	snaps   raft.SnapshotStore
	changed chan struct{} // signaled when a configuration is stored; may be nil

	mu       sync.Mutex      // guards the fields below
	entries  []indexedConfig // configurations in the log, oldest first
	snapshot indexedConfig   // configuration of the newest snapshot; index 0 if there is none
}

type indexedConfig struct {
	index uint64
	conf  raft.Configuration
}

// maxConfigured limits the number of configuration entries tracked. A few are enough: Raft makes
// one membership change at a time, so only the last can be uncommitted and later truncated.
const maxConfigured = 64

// watchConfigurations loads the stored configurations, and from then on tracks every write made
// through Log and Snapshots. It first deletes any entries that conflict with the newest snapshot.
func watchConfigurations(log raft.LogStore, snaps raft.SnapshotStore) (*configurations, error) {
	c := &configurations{log: log, snaps: snaps}
	metas, err := snaps.List()
	if err != nil {
		return nil, err
	}
	if len(metas) > 0 {
		if err := dropContradicted(log, metas[0]); err != nil {
			return nil, err
		}
		c.snapshot = indexedConfig{metas[0].ConfigurationIndex, metas[0].Configuration.Clone()}
	}
	first, err := log.FirstIndex()
	if err != nil {
		return nil, err
	}
	last, err := log.LastIndex()
	if err != nil {
		return nil, err
	}
	for i := max(first, 1); i <= last; i++ {
		var l raft.Log
		if err := log.GetLog(i, &l); err != nil {
			return nil, fmt.Errorf("entry %d: %w", i, err)
		}
		c.record(&l)
	}
	return c, nil
}

// Index returns the index of the latest configuration with the same servers as conf. It may briefly
// return 0 just after Raft has stored a different configuration.
func (c *configurations) Index(conf raft.Configuration) (index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, known := range append(slices.Clone(c.entries), c.snapshot) {
		if slices.Equal(known.conf.Servers, conf.Servers) {
			index = max(index, known.index)
		}
	}
	return index
}

// record tracks l if it is a configuration. l must be newer than all tracked entries.
func (c *configurations) record(l *raft.Log) {
	if l.Type != raft.LogConfiguration {
		return
	}
	// DecodeConfiguration panics on invalid data, but this entry is known to be valid: the log was
	// verified when it was opened, and failStop.StoreLogs checks new entries.
	conf := raft.DecodeConfiguration(l.Data)
	base.Wake(c.changed)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.entries = append(c.entries, indexedConfig{l.Index, conf})
	if len(c.entries) > maxConfigured {
		c.entries = slices.Clone(c.entries[len(c.entries)-maxConfigured:])
	}
}

// Log returns the log store that Raft must use.
func (c *configurations) Log() *watchedLog { return &watchedLog{c.log, c} }

type watchedLog struct {
	raft.LogStore
	c *configurations
}

var _ raft.MonotonicLogStore = (*watchedLog)(nil)

// IsMonotonic reports whether the underlying log forbids gaps between its indexes.
func (w *watchedLog) IsMonotonic() bool {
	m, ok := w.LogStore.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic()
}

func (w *watchedLog) StoreLog(l *raft.Log) error { return w.StoreLogs([]*raft.Log{l}) }

func (w *watchedLog) StoreLogs(logs []*raft.Log) error {
	if err := w.LogStore.StoreLogs(logs); err != nil {
		return err
	}
	for _, l := range logs {
		w.c.record(l)
	}
	return nil
}

// DeleteRange deletes entries lo through hi and updates the tracked configurations. Truncating the
// log's tail forgets the configurations in it. Compacting the log's head forgets none, because they
// remain valid. If the log becomes empty, only the snapshot's configuration is left.
func (w *watchedLog) DeleteRange(lo, hi uint64) error {
	first, err := w.FirstIndex()
	if err != nil {
		return err
	}
	last, err := w.LastIndex()
	if err != nil {
		return err
	}
	isWholeLog := lo <= first && hi >= last
	if isWholeLog {
		hi, err = w.c.lastDeletable(lo, hi)
		if err != nil {
			return err
		}
	}
	if err := w.LogStore.DeleteRange(lo, hi); err != nil {
		return err
	}
	isCompaction := hi < last
	if isCompaction {
		return nil
	}
	w.c.mu.Lock()
	defer w.c.mu.Unlock()
	w.c.entries = slices.DeleteFunc(w.c.entries, func(e indexedConfig) bool { return lo <= first || e.index >= lo })
	return nil
}

// Snapshots returns the snapshot store that Raft must use.
func (c *configurations) Snapshots() raft.SnapshotStore { return &watchedSnapshots{c.snaps, c} }

type watchedSnapshots struct {
	raft.SnapshotStore
	c *configurations
}

func (w *watchedSnapshots) Create(version raft.SnapshotVersion, index, term uint64, conf raft.Configuration, confIndex uint64,
	trans raft.Transport) (raft.SnapshotSink, error) {
	sink, err := w.SnapshotStore.Create(version, index, term, conf, confIndex, trans)
	if err != nil {
		return nil, err
	}
	return &watchedSink{sink, w.c, indexedConfig{confIndex, conf.Clone()}}, nil
}

type watchedSink struct {
	raft.SnapshotSink
	c    *configurations
	conf indexedConfig
}

// Close completes the snapshot and tracks its configuration.
func (s *watchedSink) Close() error {
	if err := s.SnapshotSink.Close(); err != nil {
		return err
	}
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	if s.conf.index >= s.c.snapshot.index {
		s.c.snapshot = s.conf
	}
	return nil
}
