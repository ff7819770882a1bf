package share

import (
	"context"
	"errors"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/objread"
	"github.com/tierfs/tierfs/objstore"
)

// readers is how many refs are read at once.
const readers = 32

// finder looks for what a volume holds.
type finder struct {
	store  objstore.Store
	volume string
	reads  *errgroup.Group

	mu  sync.Mutex // guards what follows
	all []Release
}

// FindReleases returns what is to be released when a volume is gone for good: the refs that it has below a directory of keys, and uploads of which nobody has a ref. volume is
// as in [Group]. All refs are read, also those of other volumes. progress is told how many objects were listed.
func FindReleases(ctx context.Context, s objstore.Store, dir, volume string, progress func(objects int64)) ([]Release, error) {
	f := &finder{store: s, volume: volume}
	f.reads, ctx = errgroup.WithContext(ctx)
	f.reads.SetLimit(readers)
	err := f.list(ctx, dir, progress)
	err = errors.Join(f.reads.Wait(), err)
	return f.all, err
}

func (f *finder) list(ctx context.Context, dir string, progress func(objects int64)) error {
	var last Release // the upload that is being listed; its hold is any one that somebody has
	end := func() {
		if last.Upload != "" && last.Hold == 0 {
			f.found(last)
		}
	}
	var objects int64
	err := objstore.EachPage(ctx, f.store, dir+"/", func(page []objstore.Info) error {
		for _, o := range page {
			k, ok := ParseKey(dir, o.Key)
			if !ok || k.Kind == Claim {
				continue
			}
			if stem := k.Folder.Upload(k.Upload); stem != last.Upload {
				end()
				last = Release{Upload: stem}
			}
			if k.Kind == Ref {
				last.Hold = k.Hold
				f.read(ctx, o, last)
			}
		}
		objects += int64(len(page))
		progress(objects)
		return nil
	})
	if err != nil {
		return err
	}
	end()
	return nil
}

func (f *finder) found(r Release) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.all = append(f.all, r)
}

// read looks whose a ref is.
func (f *finder) read(ctx context.Context, o objstore.Info, r Release) {
	if o.Size <= 0 || o.Size > MaxSignSize { // nobody knows whose it is
		return
	}
	f.reads.Go(func() error {
		by, err := readSign(ctx, f.store, o.Key, o.Size)
		if errors.Is(err, objstore.ErrNotFound) || errors.Is(err, objstore.ErrRange) { // released meanwhile
			return nil
		}
		if err == nil && by == f.volume {
			f.found(r)
		}
		return err
	})
}

// readSign reads which volume has put a small object; see [VolumeOf].
func readSign(ctx context.Context, s objstore.Store, key string, size int64) (volume string, err error) {
	b, err := objread.All(ctx, s, key, size)
	return VolumeOf(b), err
}
