package sweep

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/objread"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/objstore"
)

// goneAfter is how long a volume that gives signs of life must have given none to count as gone. Until then it may be down for
// a repair, with segments that only the store has.
const goneAfter = 7 * 24 * time.Hour

// Life says whether a volume is still somebody's.
type Life int

// What the store can tell.
const (
	Lives   Life = iota // its mount has just given a sign of life, or uploaded something
	MayLive             // nobody can know
	Gone                // its mount gave signs of life, and has given none for a week
)

// LifeOf judges a volume by who claimed it last, and by when anything of it was last written, by the store's clock.
func LifeOf(owner source.Owner, seen, now time.Time) Life {
	switch age := now.Sub(seen); {
	case age <= source.LivesFor:
		return Lives
	case owner.Signs && age > goneAfter:
		return Gone
	}
	return MayLive
}

// ErrLives: somebody uses the volume.
var ErrLives = errors.New("somebody uses the volume")

// Remains are the objects of a volume that is gone.
type Remains struct {
	Volume  string
	Owner   source.Owner // zero if nobody knows
	Seen    time.Time    // when anything of it was last written, by the store's clock
	Objects int64
	Bytes   int64
	// Strange is a key that no version up to this one has written; "": there is none.
	Strange string

	store  objstore.Store
	prefix string // of all keys
	dir    string
	owner  objstore.Info // of the owner object; zero if there is none
}

// FindRemains lists what a store has of a volume. progress is told how many objects were listed.
func FindRemains(ctx context.Context, s objstore.Store, prefix, volume string, progress func(objects int64)) (*Remains, error) {
	r := &Remains{Volume: volume, store: s, prefix: prefix, dir: source.JoinKey(prefix, volume)}
	ownerKey := source.OwnerKey(prefix, volume)
	err := objstore.EachPage(ctx, r.store, r.dir+"/", func(page []objstore.Info) error {
		for _, o := range page {
			r.Objects++
			r.Bytes += o.Size
			if o.Modified.After(r.Seen) {
				r.Seen = o.Modified
			}
			if r.Strange == "" && o.Key != ownerKey && !r.known(o.Key) {
				r.Strange = o.Key
			}
		}
		progress(r.Objects)
		return nil
	})
	if err != nil || r.Objects == 0 {
		return r, err
	}
	return r, r.readOwner(ctx, ownerKey)
}

// known reports whether this version knows what an object is, the owner's aside.
func (r *Remains) known(key string) bool {
	if name, ok := strings.CutPrefix(key, r.dir+"/"+source.StateDir+"/"); ok {
		return strings.HasPrefix(key, source.SignPrefix(r.prefix, r.Volume)) || name == "manifest" || strings.HasPrefix(name, "manifest-")
	}
	k, ok := source.ParseKey(r.dir, key)
	return ok && (slices.Contains([]string{source.LogSuffix, source.SumsSuffix, source.SideSuffix}, k.Suffix) ||
		slices.ContainsFunc(layout.Brokers(), func(b *layout.Broker) bool { return slices.Contains(b.SideSuffixes(), k.Suffix) }))
}

func (r *Remains) readOwner(ctx context.Context, key string) error {
	info, b, err := objread.Small(ctx, r.store, key, source.MaxOwnerSize)
	if errors.Is(err, objstore.ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	r.owner = info
	if r.Owner, err = source.ParseOwner(b); err != nil {
		r.Owner = source.Owner{} // nobody knows
	}
	return nil
}

// Remove deletes everything, the owner object last, so that whatever is left after a failure is found again. It fails with ErrLives if
// somebody claims the volume or gives a sign of life meanwhile.
func (r *Remains) Remove(ctx context.Context, progress func(objects int64)) error {
	var done int64
	var last []string // what says that there was a volume
	err := objstore.EachPage(ctx, r.store, r.dir+"/", func(page []objstore.Info) error {
		var keys []string
		for _, o := range page {
			if strings.HasPrefix(o.Key, r.dir+"/"+source.StateDir+"/") {
				last = append(last, o.Key)
			} else if o.Key != r.dir+"/"+source.OwnerFile {
				keys = append(keys, o.Key)
			}
		}
		err := r.remove(ctx, keys)
		done += int64(len(keys))
		progress(done)
		return err
	})
	for err == nil && len(last) > 0 {
		n := min(len(last), objstore.PageSize)
		err = r.remove(ctx, last[:n])
		last = last[n:]
	}
	if err != nil {
		return err
	}
	return r.store.Delete(ctx, r.dir+"/"+source.OwnerFile)
}

// Guarded returns the store, for the deletion of what the volume has elsewhere in it. Each Delete looks for life first, as Remove does. So does each
// List: a release decides by a listing, and can be undone whole only before that.
func (r *Remains) Guarded() objstore.Store { return guarded{r.store, r} }

type guarded struct {
	objstore.Store
	of *Remains
}

func (g guarded) Delete(ctx context.Context, keys ...string) error { return g.of.remove(ctx, keys) }

func (g guarded) List(ctx context.Context, prefix, after string) (objstore.Page, error) {
	if err := g.of.stillGone(ctx); err != nil {
		return objstore.Page{}, err
	}
	return g.Store.List(ctx, prefix, after)
}

// remove deletes some objects, unless somebody has come.
func (r *Remains) remove(ctx context.Context, keys []string) error {
	if len(keys) == 0 {
		return nil
	}
	if err := r.stillGone(ctx); err != nil {
		return err
	}
	return r.store.Delete(ctx, keys...)
}

// stillGone fails with ErrLives if a mount has claimed the volume, or given a sign of life, since it was looked at.
func (r *Remains) stillGone(ctx context.Context) error {
	now, err := r.store.Head(ctx, r.dir+"/"+source.OwnerFile)
	if err != nil && !errors.Is(err, objstore.ErrNotFound) {
		return err
	}
	if !now.Modified.Equal(r.owner.Modified) || now.Size != r.owner.Size {
		return fmt.Errorf("%w: it was claimed just now", ErrLives)
	}
	if r.Owner.Signs {
		sign, err := r.store.Head(ctx, source.SignKey(r.prefix, r.Volume, r.Owner.Epoch))
		if err != nil && !errors.Is(err, objstore.ErrNotFound) {
			return err
		}
		if sign.Modified.After(r.Seen) {
			return fmt.Errorf("%w: it gave a sign of life just now", ErrLives)
		}
	}
	return nil
}
