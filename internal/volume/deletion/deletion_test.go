package deletion

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"github.com/tierfs/tierfs/marker"
)

const gracePeriod = time.Hour

// fixture is a collector with a fake segment table, and one upload whose tombstone is due.
type fixture struct {
	*testing.T
	queue     *Queue
	collector *Collector
	store     *sim.Store
	rec       marker.Marker
	reg       bucket.Registration

	scan     func(*Usage)            // runs during the segment table scan
	hook     func(name string) error // runs at each crash point
	ownerErr error
}

// run calls test in a synctest bubble.
func run(t *testing.T, name string, test func(*fixture)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(newFixture(t)) }) })
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{
		T: t, store: sim.New(sim.Options{}), scan: func(*Usage) {}, hook: func(string) error { return nil },
		rec: marker.Marker{Incarnation: marker.NewIncarnation(), UploadID: marker.NewUploadID()},
	}
	f.reg = bucket.Registration{Prefix: bucket.PartitionKey("p", "v", "t-0", f.rec.Incarnation), Layout: layout.Kafka}
	dir, err := os.Open(t.TempDir())
	f.must(err)
	t.Cleanup(func() { _ = dir.Close() })
	log := slog.New(slog.DiscardHandler)
	f.queue = NewQueue(QueueOptions{Dir: int(dir.Fd()), Grace: gracePeriod, Step: f.step, Log: log})
	f.collector = NewCollector(Options{
		Queue: f.queue, Store: bucket.Plain(f.store), Group: &share.Group{Store: bucket.Plain(f.store), Volume: "p/v"}, Point: f.step, Log: log,
		Table: Table{
			Usage: func(candidates []marker.Marker) *Usage {
				u := NewUsage(candidates)
				f.scan(u)
				return u
			},
			Registration:       func(marker.Marker) (bucket.Registration, error) { return f.reg, nil },
			Uncache:            func(marker.Marker) {},
			ForgetInode:        func(linux.Handle) {},
			ForgetIncarnations: func(context.Context, []marker.Incarnation) {},
		},
		Ownership: Ownership{
			Check:     func(context.Context) error { return f.ownerErr },
			Inherited: func(reg bucket.Registration) bool { return reg.Apart },
			IsClone:   func() bool { return false },
			Sharing:   func() bool { return false },
		},
	})
	f.must(storetest.ErrOf(f.store.Put(t.Context(), f.key(), objstore.BytesBody([]byte("segment")), objstore.PutOptions{})))
	f.must(f.queue.AddOrphan(f.rec))
	time.Sleep(gracePeriod)
	return f
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) key() string { return f.reg.Key(f.rec, bucket.LogSuffix) }

func (f *fixture) step(name string, do func() error) error {
	if err := f.hook(name); err != nil {
		return err
	}
	if err := do(); err != nil {
		return err
	}
	return f.hook(name + ":done")
}

func (f *fixture) collect() error {
	due, _ := f.queue.Due(time.Now(), 10)
	_, err := f.collector.Collect(f.Context(), due)
	return err
}

// want checks whether the object exists, and whether the tombstone is both queued and on disk.
func (f *fixture) want(object, tombstone bool) {
	f.Helper()
	if _, err := f.store.Head(f.Context(), f.key()); (err == nil) != object {
		f.Errorf("HEAD of the object: %v; want the object: %v", err, object)
	}
	files, err := linux.Names(f.queue.opt.Dir)
	f.must(err)
	onDisk, queued := slices.Contains(files, backing.UploadFile(f.rec)), len(f.queue.List()) > 0
	if onDisk != tombstone || queued != tombstone {
		f.Errorf("tombstone on disk: %v, queued: %v; want %v", onDisk, queued, tombstone)
	}
}

func TestCollectKeepsNeededObjects(t *testing.T) {
	for name, scan := range map[string]func(*fixture, *Usage){
		"referenced":        func(f *fixture, u *Usage) { u.Reference(f.rec) },
		"partition blocked": func(f *fixture, u *Usage) { u.Block(f.rec.Incarnation) },
		"unknown partition": func(_ *fixture, u *Usage) { u.Block(marker.Incarnation{}) },
		// A file has dropped its marker just before the scan reached the file.
		"grace restarted": func(f *fixture, _ *Usage) { f.queue.RestartGrace(f.rec, time.Now()) },
	} {
		run(t, name, func(f *fixture) {
			f.scan = func(u *Usage) { scan(f, u) }
			f.must(f.collect())
			f.want(true, true)

			f.scan = func(u *Usage) { u.Block(marker.NewIncarnation()) } // another partition
			time.Sleep(gracePeriod)
			f.must(f.collect())
			f.want(false, false)
		})
	}
}

func TestCollectDeletesOnlyOwnObjects(t *testing.T) {
	run(t, "not the owner", func(f *fixture) {
		f.ownerErr = errors.New("not the owner")
		if err := f.collect(); !errors.Is(err, f.ownerErr) {
			f.Errorf("got %v", err)
		}
		f.want(true, true)
	})
	run(t, "inherited", func(f *fixture) {
		f.reg.Apart = true
		f.must(f.collect())
		f.want(true, false)
	})
}

// Unblock must not shorten a grace period, or the backoff of an upload that is still referenced.
func TestUnblock(t *testing.T) {
	run(t, "blocked", func(f *fixture) {
		f.scan = func(u *Usage) { u.BlockAll() }
		f.must(f.collect())
		f.scan = func(*Usage) {}
		f.queue.Unblock()
		f.must(f.collect())
		f.want(false, false)
	})
	run(t, "referenced", func(f *fixture) {
		f.scan = func(u *Usage) { u.Reference(f.rec) }
		f.must(f.collect())
		f.queue.Unblock()
		if due, next := f.queue.Due(time.Now(), 10); len(due) > 0 || time.Until(next) != inUseBackoff {
			f.Errorf("due %v, next in %v", due, time.Until(next))
		}
	})
}

// A tombstone that is on disk is always queued, however its removal ends.
func TestRemoveLosesNoTombstone(t *testing.T) {
	run(t, "written again", func(f *fixture) {
		f.hook = func(name string) error {
			if name == "retire:tombstone:done" {
				return f.queue.AddOrphan(f.rec)
			}
			return nil
		}
		f.must(f.collect())
		f.want(false, true)
	})
	run(t, "disk error", func(f *fixture) {
		errDisk := errors.New("disk error")
		f.hook = func(name string) error {
			if name == "retire:tombstone" {
				return errDisk
			}
			return nil
		}
		if err := f.collect(); !errors.Is(err, errDisk) {
			f.Errorf("got %v", err)
		}
		f.want(false, true)
	})
}

// The segment table calls the queue with its own locks held, so the collector must hold no lock
// when it calls the segment table, the disk or the store.
func TestNoLockHeldAcrossCalls(t *testing.T) {
	for name, sharing := range map[string]bool{"private": false, "sharing": true} {
		run(t, name, func(f *fixture) {
			check := func(at string) error {
				if !f.queue.mu.TryLock() {
					f.Errorf("the queue is locked at %s", at)
					return nil
				}
				f.queue.mu.Unlock()
				return nil
			}
			f.hook, f.scan = check, func(*Usage) { _ = check("the table scan") }
			f.store.SetHook(func(_ context.Context, op, _ string) error { return check(op) })
			f.collector.opt.Ownership.Sharing = func() bool { return sharing }
			_, err := f.collector.Drain(f.Context(), nil)
			f.must(err)
			f.want(false, false)
		})
	}
}

// An operator concludes from the store that records are erased.
func TestChunksGoBeforeTheirObject(t *testing.T) {
	run(t, "private", func(f *fixture) {
		uncached := false
		f.collector.opt.Table.Uncache = func(marker.Marker) {
			uncached = true
			f.want(true, true)
		}
		f.must(f.collect())
		f.want(false, false)
		if !uncached {
			f.Error("the chunks remain")
		}
	})
}
