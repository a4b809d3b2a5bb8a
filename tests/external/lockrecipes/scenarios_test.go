package lockrecipes

import (
	"context"
	"database/sql"
	"errors"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/harness/scenario"
)

// goose would create versionTable before it locks, and SQLite can fail if all pods do that at once.
const versionTable = `
	CREATE TABLE goose_db_version (id INTEGER PRIMARY KEY, version_id INTEGER, is_applied INTEGER, tstamp TIMESTAMP DEFAULT CURRENT_TIMESTAMP);
	INSERT INTO goose_db_version (version_id, is_applied) VALUES (0, 1)`

func TestScenariosOfGoose(t *testing.T) {
	scenario.Run(t, func(t *testing.T, s *scenario.Scenario) {
		s.Key = "goose"
		db, err := sql.Open("sqlite", filepath.Join(t.TempDir(), "db")+"?_pragma=busy_timeout(10000)&_pragma=synchronous(off)")
		wantErr(t, err, nil)
		t.Cleanup(func() { db.Close() })
		_, err = db.Exec(versionTable)
		wantErr(t, err, nil)
		s.Once(5*time.Minute, func(ctx context.Context, p *scenario.Pod, up scenario.Func) error {
			provider, err := newProvider(p.Cluster, db, func(ctx context.Context, _ *sql.DB) error { return up(ctx) })
			if err == nil {
				_, err = provider.Up(ctx)
			}
			return err
		})
	})
}

// certmagic only logs an error of Unlock, so the test makes its calls: it tries a name that no
// other pod wants, and then orders a certificate.
func TestScenariosOfCertmagic(t *testing.T) {
	scenario.Run(t, func(_ *testing.T, s *scenario.Scenario) {
		s.Key = "certmagic/order"
		s.Once(time.Minute, func(ctx context.Context, p *scenario.Pod, order scenario.Func) error {
			storage, lasting := &certStorage{cluster: p.Cluster}, context.WithoutCancel(ctx)
			if ok, err := storage.TryLock(ctx, p.Name); !ok {
				return errors.Join(errors.New("a free name is refused"), err)
			}
			if err := storage.Unlock(lasting, p.Name); err != nil {
				return err
			}
			if err := storage.Lock(ctx, "order"); err != nil {
				return err
			}
			return errors.Join(order(ctx), storage.Unlock(lasting, "order"))
		})
	})
}

// One client resumes its upload at each new pod, while its earlier request stalls. The last request
// must get the upload and keep it. A request may fail early only if the state is full.
func TestScenariosOfTusd(t *testing.T) {
	const acquireTimeout = 20 * time.Second // tusd's default
	scenario.Run(t, func(t *testing.T, s *scenario.Scenario) {
		var waiting atomic.Int32
		s.Play(func(ctx context.Context, p *scenario.Pod) {
			request, yield := context.WithCancel(ctx)
			defer yield()
			lock, _ := uploadLocker{p.Cluster}.NewLock("7")
			acquire := func() error {
				ctx, cancel := context.WithTimeout(ctx, acquireTimeout)
				defer cancel()
				err := lock.Lock(ctx, yield)
				if err != nil && ctx.Err() == nil && !p.HasCrashed() && s.Event != scenario.FullState {
					t.Errorf("%s gives up early: %v", p.Name, err)
				}
				return err
			}
			waiting.Add(1)
			err := acquire()
			for err != nil && scenario.Sleep(ctx, time.Second) == nil {
				err = acquire()
			}
			waiting.Add(-1)
			if err == nil {
				s.Work(request, p, "upload", scenario.Forever)
				lock.Unlock()
				s.Returned(p)
			}
		})
		s.Within(30*time.Second, "each request has had the upload", func() bool { return waiting.Load() == 0 })
		time.Sleep(5 * time.Second)
		if len(s.Workers()) != 1 {
			t.Error("the last request has lost the upload")
		}
	})
}
