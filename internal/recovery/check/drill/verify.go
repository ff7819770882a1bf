package drill

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachdir"
	"github.com/tierfs/tierfs/internal/volume/seed"
)

// readers is the number of segments that are read concurrently, in all partitions together.
const readers = 32

// verifier reads the objects of the logs that attach plans.
type verifier struct {
	Options
	slots  chan struct{} // has an element for each running reader
	passed sync.Map      // the keys of the objects that a retry need not read again
	// lacksPoints reports whether the cluster has no recovery points.
	lacksPoints func() bool

	mu                 sync.Mutex           // guards what follows; held during Progress
	newest             map[string]time.Time // by the name of a partition
	done, total, bytes int64
}

func newVerifier(ctx context.Context, o Options, c *catalog.Catalog, cluster string) *verifier {
	if o.Progress == nil {
		o.Progress = func(int64, int64, int64) {}
	}
	lacksPoints := sync.OnceValue(func() bool {
		points, _ := c.Points(ctx, cluster) // after an error, the drill only reads more
		return len(points) == 0
	})
	return &verifier{Options: o, slots: make(chan struct{}, readers), lacksPoints: lacksPoints, newest: map[string]time.Time{}}
}

func (v *verifier) showPartitions(_ string, done, total int64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.done = done
	v.total = total
	v.Progress(v.done, v.total, v.bytes)
}

func (v *verifier) showBytes(n int64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.bytes += n
	v.Progress(v.done, v.total, v.bytes)
}

// resolve is [attachdir.Resolve], and also checks the log's segments. If copies are unusable, its
// error makes attach plan the log again without them.
func (v *verifier) resolve(ctx context.Context, l *catalog.Reader, until time.Time) (r attachdir.Range, err error) {
	err = v.checkSegments(ctx, l)
	switch {
	case err != nil:
	// The verdict on a compacted log depends on the transactions in its tail.
	case v.Deep || l.Compacted || !v.hasPacks(ctx, l.Log):
		r, err = attachdir.Resolve(ctx, l, until)
	default:
		r = attachdir.Outline(l)
		// Transactions need a recovery point, and an outline only knows that a tail may have some.
		if r.TransactionsEnd > 0 && v.lacksPoints() {
			r, err = attachdir.Resolve(ctx, l, until)
		}
	}
	if errors.Is(err, codec.ErrKey) { // other topics may not need that key
		err = fmt.Errorf("%w: %w", catalog.ErrUnusable, err)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.newest[l.Name] = r.Newest
	return r, err
}

// hasPacks reports whether the store has a log's tail in packs that can be read. Otherwise only a
// read of the tail shows whether other objects have its records.
func (v *verifier) hasPacks(ctx context.Context, l *catalog.Log) bool {
	keys, ok := l.TailPacks()
	for _, key := range keys {
		if _, passed := v.passed.Load(key); passed {
			continue
		}
		if _, err := objstore.ReadRange(ctx, v.Source.Store, key, 0, 1); err != nil {
			return false
		}
		v.passed.Store(key, nil)
	}
	return ok
}

// checkSegments checks the preferred copy of each segment, which is the one that a mount references
// or copies. It finds all unusable copies in one pass.
func (v *verifier) checkSegments(ctx context.Context, l *catalog.Reader) error {
	faults := make([]error, len(l.Segments))
	g, readCtx := errgroup.WithContext(ctx)
	for i := 0; i < len(l.Segments) && readCtx.Err() == nil; i++ {
		v.slots <- struct{}{}
		g.Go(func() error {
			defer func() { <-v.slots }()
			err := v.checkSegment(readCtx, l, i)
			if objstore.IsObjectFault(err) || errors.Is(err, catalog.ErrUnusable) {
				faults[i] = err
				return nil
			}
			return err
		})
	}
	if err := cmp.Or(g.Wait(), ctx.Err()); err != nil {
		return fmt.Errorf("%s: %w", l.Name, err)
	}
	unusable := share.NotAdoptableError{}
	for i, fault := range faults {
		s := l.Segments[i]
		if objstore.IsDamaged(fault) && onlyReferenced(s) { // attach would not look for another copy
			return fmt.Errorf("%s: offsets %d to %d: %w in %s, which attach would reference without reading it: %v",
				l.Name, s.Start, s.End, kafka.ErrCorrupt, s.Copies[0].Stored().Key(), fault)
		}
		if fault != nil {
			unusable[s.Copies[0].Marker.UploadID] = fault
		}
	}
	if len(unusable) > 0 {
		return fmt.Errorf("%s: %w: %w", l.Name, catalog.ErrUnusable, unusable)
	}
	return nil
}

// onlyReferenced reports whether a mount would reference a segment's preferred copy, and its reads
// would have no other shared upload to fall back on.
func onlyReferenced(s *catalog.Segment) bool {
	preferred := s.Copies[0]
	return seed.Referenceable(preferred) && !slices.ContainsFunc(s.Copies[1:], func(c *catalog.Copy) bool {
		return seed.Referenceable(c) && c.Marker.LogHash == preferred.Marker.LogHash
	})
}

func (v *verifier) checkSegment(ctx context.Context, l *catalog.Reader, i int) error {
	c := l.Segments[i].Copies[0]
	stored := c.Stored()
	if _, passed := v.passed.Load(stored.Key()); !passed {
		if err := v.read(ctx, stored); err != nil {
			return err
		}
		v.passed.Store(stored.Key(), nil)
		v.showBytes(c.Marker.Size)
	}
	if !v.Deep && c.HasSidecars() {
		return nil
	}
	_, err := l.Sidecars(ctx, i) // it rebuilds lost index files, as a mount does
	return err
}

// read reads a whole segment, or else only as much as shows that it can be read and decoded. A
// listing shows neither an archived object nor a missing permission.
func (v *verifier) read(ctx context.Context, s remote.Segment) error {
	store := v.Source.Store
	switch {
	case v.Deep:
		intact, err := s.Verify(ctx, store)
		if err == nil && !intact {
			return fmt.Errorf("the object %w", objstore.ErrDigest)
		}
		return err
	case s.Marker.Encoding == remote.Plain:
		_, err := s.Reader(store).ReadRange(ctx, 0, 1)
		return err
	}
	return s.CheckDecodable(ctx, store, nil)
}
