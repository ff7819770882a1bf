package tier

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/share"
)

// releasing is a deletion that waits between its steps. It belongs to the retirement that has taken it.
type releasing struct {
	share.Release
	taken bool
}

// takeRelease returns the release of a tombstone, nil if somebody is at it.
func (v *Volume) takeRelease(t Tombstone) (*releasing, error) {
	reg, err := v.registration(t.Record)
	if err != nil {
		return nil, err
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	r := v.releases[t.name]
	if r == nil {
		r = &releasing{Release: share.Release{Upload: share.Stem(reg.Stem(t.Record)), Hold: t.Record.Hold}}
		v.releases[t.name] = r
	}
	if r.taken {
		return nil, nil
	}
	r.taken = true
	return r, nil
}

// release takes the next steps of a tombstone's deletion. gone: there are no others.
func (v *Volume) release(ctx context.Context, t Tombstone) (gone bool, err error) {
	r, err := v.takeRelease(t)
	if r == nil || err != nil {
		return false, err
	}
	again, err := v.releaseNow(ctx, &r.Release)
	v.mu.Lock()
	defer v.mu.Unlock()
	r.taken = false
	if err != nil {
		return false, err
	}
	if again.IsZero() {
		delete(v.releases, t.name)
		return true, nil
	}
	if have := v.tombstones[t.name]; have != nil {
		have.Due = again
	}
	return false, nil
}

// releaseNow takes the next steps of a release. A volume that leaves the store cannot wait between them: see withdraw_shared.go. For an object of its own
// it looks twice whether somebody else needs that.
func (v *Volume) releaseNow(ctx context.Context, r *share.Release) (again time.Time, err error) {
	if v.isClone() { // it created only the reference; the sweeps of the original's group delete the object
		return time.Time{}, v.opt.Store.Delete(ctx, r.Upload.Ref(r.Hold))
	}
	if !v.leaving.Load() {
		return v.group.Release(ctx, r)
	}
	if r.Hold != 0 && !v.lastMember.Load() {
		return time.Time{}, v.opt.Store.Delete(ctx, r.Upload.Ref(r.Hold))
	}
	one := &share.Deletions{Group: v.newGroup()}
	one.Group.Wait = leavingWait
	one.Add(share.Release{Upload: r.Upload, Hold: r.Hold})
	_, err = one.Finish(ctx, func(int, time.Time) {})
	return time.Time{}, err
}

// releasers is how many releases ask the store at once.
const releasers = 8

// releaseAll takes the next steps of all, and returns those that are done. One that the store refuses is left for later.
func (v *Volume) releaseAll(ctx context.Context, all []doomed) (gone []doomed, err error) {
	if len(all) == 0 {
		return nil, nil
	}
	err = v.point("retire:release", func() error {
		gone, err = v.releaseSideBySide(ctx, all)
		return err
	})
	return gone, err
}

func (v *Volume) releaseSideBySide(ctx context.Context, all []doomed) (gone []doomed, err error) {
	var mu sync.Mutex
	g, asking := errgroup.WithContext(ctx)
	g.SetLimit(releasers)
	for _, d := range all {
		g.Go(func() error {
			done, err := v.release(asking, d.Tombstone)
			if err != nil && asking.Err() == nil && refusal(err) {
				v.refusedDeletion(d, err)
				err = nil
			}
			if done {
				mu.Lock()
				defer mu.Unlock()
				gone = append(gone, d)
			}
			return err
		})
	}
	err = g.Wait()
	return gone, err
}

// splitShared returns the uploads whose objects others may need, and the others. In a volume that shares, another one may also hold a private object:
// it has got the partition that way.
func (v *Volume) splitShared(all []doomed) (shared, own []doomed) {
	sharing := v.ShareGroup() != ""
	for _, d := range all {
		if len(d.keys) > 0 && (sharing || d.Record.Shared()) {
			shared = append(shared, d)
		} else {
			own = append(own, d)
		}
	}
	return shared, own
}
