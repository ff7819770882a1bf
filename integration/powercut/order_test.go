//go:build nightly

package powercut

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/broker/segment"
)

// TestDiskBeforeStore checks that the reason for a change in the store is durable before that
// change. It cuts the power after the change, just before the next disk flush, and discards all
// unflushed writes. A lost intent would leave an orphan, and a lost tombstone would bring back a
// segment whose object is gone.
func TestDiskBeforeStore(t *testing.T) {
	w := record(t, tierfs, "through", idle, func(w *world) cutter {
		return func(ctx context.Context, disk *disk, b *broker, store string) error {
			p := &partition{broker: b, dir: "load-0", random: rand.New(rand.NewPCG(1, 1))}
			if err := p.remote(ctx); err != nil {
				return err
			}
			defer func() { _ = p.active.Close() }()
			return errors.Join(w.put(ctx, disk, p, store), w.deleted(ctx, disk, p, store))
		}
	})
	for i := range w.cuts {
		w.cuts[i].bare = true
	}
	w.checkImages(t, 1)
}

// objects are the paths of a segment's objects.
func objects(store string, start uint64) (paths []string, err error) {
	found, err := rig.FS(store).Objects("/"+segment.FormatBaseOffset(start)+"-", ".log")
	for key := range found {
		paths = append(paths, filepath.Join(store, key))
	}
	return paths, err
}

// put cuts the power after the upload of a segment.
func (w *world) put(ctx context.Context, disk *disk, p *partition, store string) error {
	start := p.baseOffsets[len(p.baseOffsets)-1]
	return w.cutAfterStoreChange(ctx, disk, p, store, p.roll, func() (bool, error) {
		paths, err := objects(store, start)
		return len(paths) > 0, err
	})
}

// deleted cuts the power after the objects of two remote segments are deleted. One segment was
// removed, and one was replaced as the last of its log.
func (w *world) deleted(ctx context.Context, disk *disk, p *partition, store string) error {
	remove := func(start uint64) error {
		log := p.name(start, ".log")
		return errors.Join(p.remove(p.name(start, ".index")), p.syncDir(p.dir), p.rename(log, log+".deleted"), p.remove(log+".deleted"))
	}
	if err := errors.Join(p.deleteAfter(p.baseOffsets[1]), p.syncDir(p.dir)); err != nil {
		return err
	}

	for i, change := range []func(start uint64) error{remove, p.replaceBy} {
		start := p.baseOffsets[i]
		paths, err := objects(store, start)
		if err != nil || len(paths) != 1 {
			return errors.Join(err, fmt.Errorf("segment %d has the objects %v", start, paths))
		}
		err = w.cutAfterStoreChange(ctx, disk, p, store, func() error { return change(start) }, func() (bool, error) {
			_, err := os.Lstat(paths[0])
			if errors.Is(err, fs.ErrNotExist) {
				return true, nil
			}
			return false, err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// cutAfterStoreChange makes a change, and cuts the power before the first flush after the store has changed.
func (w *world) cutAfterStoreChange(ctx context.Context, disk *disk, p *partition, store string, change func() error, happened func() (bool, error)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	ended := make(chan error, 1)
	go func() {
		err := change()
		if err != nil {
			cancel()
		}
		ended <- err
	}()
	for done := false; !done; {
		err := disk.whileFrozen(ctx, beforeFlush, 0, func(entries int) (err error) {
			if done, err = happened(); done {
				err = w.take(entries, p.ledger, store)
			}
			return err
		})
		if err != nil {
			cancel()
			return errors.Join(err, <-ended)
		}
	}
	return <-ended
}
