package inventory

import (
	"cmp"
	"context"
	"errors"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/objread"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
)

// Volume is what a store has of one volume.
type Volume struct {
	Name       string
	Owner      source.Owner // who claimed it last; zero if that is not known
	Partitions int
	Segments   int
	Bytes      int64 // of the segments
	// Sign is when the mount that made the last claim gave its last sign of life, by the store's clock. Zero: it gave none.
	Sign time.Time
	// Seen is when anything of the volume was last written, by the store's clock.
	Seen time.Time
}

// listers is how many volumes are listed at once.
const listers = 8

// Volumes lists the volumes that a store has below a prefix of keys, by name. progress is told now and then how many objects
// were listed; it may be nil.
func Volumes(ctx context.Context, s objstore.Store, prefix string, progress func(objects int64)) ([]Volume, error) {
	names, err := VolumeNames(ctx, s, prefix)
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex
	var all []Volume
	var objects atomic.Int64
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(listers)
	for _, name := range names {
		g.Go(func() error {
			v, found, err := summary(ctx, s, prefix, name, func(n int) {
				if total := objects.Add(int64(n)); progress != nil {
					progress(total)
				}
			})
			if err != nil || !found {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			all = append(all, v)
			return nil
		})
	}
	err = g.Wait()
	slices.SortFunc(all, func(a, b Volume) int { return cmp.Compare(a.Name, b.Name) })
	return all, err
}

// VolumeNames lists what keys have between the prefix and the next slash, and what may be the name of a volume. It asks once for each name.
func VolumeNames(ctx context.Context, s objstore.Store, prefix string) (names []string, err error) {
	return directories(ctx, s, prefix, source.ValidName)
}

// directories lists the valid names that keys have between the prefix and the next slash. It does not page through the keys below such a name.
func directories(ctx context.Context, s objstore.Store, prefix string, valid func(string) bool) (names []string, err error) {
	below, after := "", ""
	if prefix != "" {
		below = prefix + "/"
	}
	for {
		page, err := s.List(ctx, below, after)
		if err != nil || len(page.Objects) == 0 {
			return names, err
		}
		for _, o := range page.Objects {
			name, _, nested := strings.Cut(strings.TrimPrefix(o.Key, below), "/")
			if nested && valid(name) && (len(names) == 0 || names[len(names)-1] != name) {
				names = append(names, name)
			}
		}
		if !page.More {
			return names, nil
		}
		if after = page.Objects[len(page.Objects)-1].Key; len(names) > 0 && strings.HasPrefix(after, below+names[len(names)-1]+"/") {
			after = below + names[len(names)-1] + "0" // the first key that could follow those of the name: '0' is behind '/'
		}
	}
}

// summary counts what there is of a volume. found is false if the name is not that of a volume but, for example, of a
// longer prefix.
func summary(ctx context.Context, s objstore.Store, prefix, name string, listed func(int)) (v Volume, found bool, err error) {
	v.Name = name
	dir := source.JoinKey(prefix, name)
	partitions, signs := map[marker.Incarnation]bool{}, map[string]time.Time{}
	manifests := map[marker.Incarnation]objstore.Info{}
	err = objstore.EachPage(ctx, s, dir+"/", func(page []objstore.Info) error {
		listed(len(page))
		for _, o := range page {
			if o.Modified.After(v.Seen) {
				v.Seen = o.Modified
			}
			one, ok := source.ParseKey(dir, o.Key)
			switch {
			case o.Key == source.OwnerKey(prefix, name):
				if v.Owner, err = readOwner(ctx, s, o); err != nil {
					return err
				}
				found = true
			case ok && !strings.Contains(one.Path, "/"+source.StateDir):
				partitions[one.Incarnation] = true
				if one.Suffix == source.LogSuffix {
					v.Segments++
					v.Bytes += o.Size
				}
			case path.Dir(o.Key) == dir+"/"+source.StateDir:
				signs[o.Key] = o.Modified
				if inc, err := marker.ParseIncarnation(strings.TrimPrefix(path.Base(o.Key), manifestPrefix+"-")); err == nil {
					manifests[inc] = o
				}
			}
		}
		return nil
	})
	if err == nil {
		err = v.addShared(ctx, s, manifests, partitions)
	}
	v.Partitions = len(partitions)
	if v.Owner.Epoch > 0 {
		v.Sign = signs[source.SignKey(prefix, name, v.Owner.Epoch)]
	}
	return v, found || len(signs) > 0, err
}

// addShared counts what the volume has together with others, as its manifests say it: among its own objects there is nothing of that.
func (v *Volume) addShared(ctx context.Context, s objstore.Store, manifests map[marker.Incarnation]objstore.Info, partitions map[marker.Incarnation]bool) error {
	var mu sync.Mutex
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(requests)
	r := &reader{Options: Options{Store: s}}
	for inc, o := range manifests {
		if partitions[inc] {
			continue
		}
		g.Go(func() error {
			m, err := readManifest[source.Manifest](ctx, r, &o)
			if errors.Is(err, source.ErrLaterManifest) {
				return nil
			}
			if m == nil {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			for _, rec := range m.Records {
				if rec.Shared() {
					partitions[inc] = true
					v.Segments++
					v.Bytes += rec.Size
				}
			}
			return nil
		})
	}
	return g.Wait()
}

// readOwner reads an owner object. One that is damaged counts as unknown.
func readOwner(ctx context.Context, s objstore.Store, o objstore.Info) (source.Owner, error) {
	if o.Size <= 0 || o.Size > source.MaxOwnerSize {
		return source.Owner{}, nil
	}
	b, err := objread.All(ctx, s, o.Key, o.Size)
	if errors.Is(err, objstore.ErrNotFound) || errors.Is(err, objstore.ErrRange) { // it was replaced meanwhile
		return source.Owner{}, nil
	}
	if err != nil {
		return source.Owner{}, err
	}
	owner, err := source.ParseOwner(b)
	if err != nil {
		return source.Owner{}, nil
	}
	return owner, nil
}
