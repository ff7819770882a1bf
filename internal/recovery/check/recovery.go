package check

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/objstore"
)

// ErrNotChecked means that a recovery test has neither passed nor failed.
var ErrNotChecked = errors.New("not checked")

const (
	// maxRecoveryRequests limits the cost of one recovery test.
	maxRecoveryRequests = 500
	// A batch is first looked for in firstRead bytes. The size then grows, up to maxRead.
	firstRead = 64 << 10
	maxRead   = 64 << 20
)

// Recovery is a test of whether the recovery commands can read a volume's data. It uses the store
// alone, and its cost does not grow with the length of a log.
type Recovery struct {
	Store               *bucket.Bucket
	Prefix, SharePrefix string
	Volume              string // its name
	Format              segment.Format
	Samples             []Sample
}

// Sample is a segment that the stored manifest of its partition lists.
type Sample struct {
	Path       string // of the partition, relative to the backing directory
	Start, End uint64
	// Local is set if the segment is not evicted. Its object may then be missing, because the mount
	// uploads it again before an eviction.
	Local bool
}

var errTooCostly = fmt.Errorf("%w: the test would need more than %d requests", ErrNotChecked, maxRecoveryRequests)

// Run looks up each sample in a new catalog, and decodes its first batch. It returns the number of
// samples that it has read. The error wraps [ErrNotChecked] if the result says nothing.
func (r Recovery) Run(ctx context.Context) (read int, err error) {
	var paths []string
	for _, sample := range r.Samples {
		paths = append(paths, sample.Path)
	}
	scope := catalog.OfPartitions(paths...).KeepingOthers() // a generic directory may have any name

	store := &objstore.Counting{Store: r.Store, MaxRequests: maxRecoveryRequests, Exceeded: errTooCostly}
	c, err := catalog.Open(ctx, catalog.Options{Store: r.Store.WithStore(store), Prefix: r.Prefix, SharePrefix: r.SharePrefix, Only: r.Volume, Scope: scope})
	if errors.Is(err, objstore.ErrAuth) { // the credentials may be limited to this volume on purpose
		return 0, fmt.Errorf("%w: the credentials do not allow reading all of store.prefix: %w", ErrNotChecked, err)
	}
	if err != nil {
		return 0, err
	}
	if c.Volume(r.Volume) == nil {
		return 0, fmt.Errorf("the store's listing does not show the volume %s", r.Volume)
	}
	for _, sample := range r.Samples {
		found, err := r.read(ctx, c, sample)
		if err != nil {
			return read, err
		}
		if found {
			read++
		}
	}
	if read == 0 {
		return 0, fmt.Errorf("%w: the sampled segments are no longer in their logs", ErrNotChecked)
	}
	return read, nil
}

// read decodes the first batch of a sample. found is false if the log need not have the sample.
func (r Recovery) read(ctx context.Context, c *catalog.Catalog, sample Sample) (found bool, err error) {
	log, err := r.logOf(ctx, c, sample)
	if err != nil {
		return false, err
	}
	i := slices.IndexFunc(log.Segments, func(s *catalog.Segment) bool {
		return s.Start <= sample.End && s.End >= sample.Start
	})
	losses := catalog.Losses(log.Findings())
	switch {
	case i >= 0:
	case sample.Local, log.Start > sample.End, log.Compacted && len(losses) == 0:
		return false, nil
	default:
		return false, fmt.Errorf("%s: a recovery would not find the evicted offsets %d to %d: %v", sample.Path, sample.Start, sample.End, losses)
	}
	decode := func(stored *catalog.Copy) error { return r.decodeBatch(ctx, log, stored) }
	err = remote.TryEach(log.Segments[i].Copies, decode, nil)
	if err != nil {
		return false, fmt.Errorf("%s: the segment with the base offset %d: %w", sample.Path, log.Segments[i].Start, err)
	}
	return true, nil
}

// logOf returns a log that has the sample, and possibly none of the earlier segments.
func (r Recovery) logOf(ctx context.Context, c *catalog.Catalog, sample Sample) (*catalog.Reader, error) {
	v := c.Volume(r.Volume)
	if r.Format != segment.Generic {
		return c.OpenLog(ctx, catalog.SampleQuery{Volume: v, Name: sample.Path, Offset: sample.Start})
	}
	logs, err := c.PathLogs(ctx, v)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(logs, func(at catalog.PathLog) bool { return at.Path == sample.Path })
	if i < 0 {
		return nil, fmt.Errorf("%s: the volume's manifest does not list the directory", sample.Path)
	}
	return c.OpenLogAt(ctx, logs[i])
}

// decodeBatch reads and verifies the first batch of an upload.
func (r Recovery) decodeBatch(ctx context.Context, log *catalog.Reader, stored *catalog.Copy) error {
	content := log.Content(stored)
	rec := stored.Marker
	for n := int64(firstRead); n <= maxRead; n *= 4 {
		data, err := content.ReadRange(ctx, 0, min(n, rec.Size))
		if err != nil {
			return err
		}
		covered, err := segment.Check(data, r.Format, rec.Start, rec.End)
		switch {
		case err != nil:
			return fmt.Errorf("%s: %w", stored.Key(), objstore.Fault(err))
		case covered > 0:
			return nil
		case n >= rec.Size:
			return fmt.Errorf("%s: %w", stored.Key(), objstore.Fault(segment.ErrTorn))
		}
	}
	return fmt.Errorf("%w: the first batch of %s is too large", objstore.Fault(ErrNotChecked), stored.Key())
}
