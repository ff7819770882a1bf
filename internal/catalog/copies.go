package catalog

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

var (
	errSidecar = objstore.Fault(errors.New("its index files cannot be read"))
	errDigest  = objstore.Fault(errors.New("the object does not match the checksum of its upload"))
)

// copyReader reads the objects of a segment's copies, for the stages of a query and for a [Reader].
type copyReader struct {
	store  *bucket.Bucket
	layout layout.Kind
}

// storedSidecars returns the served index files of the first copy that has them.
func (cr copyReader) storedSidecars(ctx context.Context, s *Segment) (map[string][]byte, error) {
	files, c, err := cr.uploadedSidecars(ctx, s)
	if err != nil {
		return nil, err
	}
	if files, err = c.segment().ServedSidecars(files); err != nil {
		return nil, fmt.Errorf("%w: %s: %v", errSidecar, c.stem, err)
	}
	return files, nil
}

// uploadedSidecars returns the first copy that has index files, and the files as they are stored.
func (cr copyReader) uploadedSidecars(ctx context.Context, s *Segment) (files map[string][]byte, from *Copy, err error) {
	err = remote.TryEach(s.Copies, func(c *Copy) (err error) {
		from = c
		files, err = cr.readSidecars(ctx, c)
		return err
	}, nil)
	return files, from, err
}

// readSidecars reads the index files of one copy. It fails with errSidecar if they are incomplete.
func (cr copyReader) readSidecars(ctx context.Context, c *Copy) (map[string][]byte, error) {
	bad := func(suffix string, why any) error { return fmt.Errorf("%w: %s%s: %v", errSidecar, c.stem, suffix, why) }
	needed := []string{bucket.SidecarSuffix}
	if c.Marker.Flags&marker.FlagSidecar == 0 { // one object for each file
		needed = []string{bucket.IndexSuffix}
		if cr.layout == layout.Kafka {
			needed = append(needed, bucket.TimeIndexSuffix)
		}
	}
	sidecars, err := cr.sidecarsOf(ctx, c.upload)
	if err != nil {
		return nil, err
	}
	for _, suffix := range needed {
		if !slices.ContainsFunc(sidecars, func(s sidecar) bool { return s.suffix == suffix }) {
			return nil, bad(suffix, "the object is missing")
		}
	}
	files := map[string][]byte{}
	for _, s := range sidecars {
		sameFormat := (s.suffix == bucket.SidecarSuffix) == (needed[0] == bucket.SidecarSuffix)
		if !sameFormat || !slices.Contains(sidecarSuffixes(), s.suffix) {
			continue
		}
		if s.size > remote.MaxSidecarSize {
			return nil, bad(s.suffix, fmt.Sprintf("the object has %d bytes, more than tierfs ever stores", s.size))
		}
		files[s.suffix] = nil
		if s.size == 0 {
			continue
		}
		files[s.suffix], err = c.segment().ReadSidecar(ctx, cr.store, s.suffix, s.size)
		if objstore.IsObjectFault(err) {
			return nil, bad(s.suffix, err)
		} else if err != nil {
			return nil, err
		}
	}
	if needed[0] != bucket.SidecarSuffix {
		if n := int64(len(files[bucket.IndexSuffix])); c.Marker.IndexSize > 0 && n != c.Marker.IndexSize {
			return nil, bad(bucket.IndexSuffix, fmt.Sprintf("the object has %d bytes instead of %d", n, c.Marker.IndexSize))
		}
		return files, nil
	}
	files, err = remote.ParseSidecar(files[bucket.SidecarSuffix])
	if err != nil {
		return nil, bad(bucket.SidecarSuffix, err)
	}
	delete(files, bucket.ChecksumsSuffix)
	return files, nil
}

// sidecarsOf returns the sidecar objects of an upload.
func (cr copyReader) sidecarsOf(ctx context.Context, u *upload) ([]sidecar, error) {
	if !u.unlisted {
		return u.sidecars, nil
	}
	info, err := cr.store.Head(ctx, u.stem+bucket.SidecarSuffix)
	if objstore.IsObjectFault(err) {
		return nil, nil
	}
	return []sidecar{{bucket.SidecarSuffix, info.Size}}, err
}

func sidecarSuffixes() []string {
	return []string{bucket.SidecarSuffix, bucket.IndexSuffix, bucket.TimeIndexSuffix, bucket.TxnIndexSuffix, bucket.SnapshotSuffix}
}

func (cr copyReader) readCopy(ctx context.Context, c *Copy, use func(io.Reader) error) error {
	body, err := c.segment().Reader(cr.store).Stream(ctx, 0, c.Marker.Size)
	if err != nil {
		return err
	}
	defer body.Close() // the digest says whether all was read
	sum := xxh3.New()
	err = use(c.segment().Served(io.TeeReader(body, sum)))
	if errors.Is(err, kafka.ErrCorrupt) {
		return objstore.Fault(err)
	}
	if err != nil {
		return err
	}
	if !c.segment().HasDigest(cr.store, sum.Sum128().Bytes()) {
		return errDigest
	}
	return nil
}

// compactedValue returns a segment's value of [bucket.CompactedKey], or "" if that is unknown.
// It sends one request per segment.
func (cr copyReader) compactedValue(ctx context.Context, s *Segment) (string, error) {
	if value := s.compacted.Load(); value != nil {
		return *value, nil
	}
	info, err := cr.store.Head(ctx, s.Copies[0].stem+bucket.LogSuffix)
	if err != nil && !objstore.IsObjectFault(err) {
		return "", err
	}
	value := info.Metadata[bucket.CompactedKey]
	s.compacted.Store(&value)
	return value, nil
}

// findComplete returns the named segments beyond an offset that only their metadata shows to be
// complete. There are usually no such segments to request. Each segment must have a copy.
func (cr copyReader) findComplete(ctx context.Context, all []*Segment, offset uint64) (map[*Segment]bool, error) {
	unknown := slices.DeleteFunc(slices.Clone(all), func(s *Segment) bool {
		return s.End < offset || !s.named || s.complete
	})

	var mu sync.Mutex
	complete := map[*Segment]bool{}
	err := each(ctx, unknown, func(ctx context.Context, s *Segment) error {
		value, err := cr.compactedValue(ctx, s)
		mu.Lock()
		defer mu.Unlock()
		complete[s] = value == bucket.CompactedComplete
		return err
	})
	return complete, err
}
