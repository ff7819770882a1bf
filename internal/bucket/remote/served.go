package remote

import (
	"context"
	"fmt"
	"io"
	"maps"
	"strconv"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// The served bytes of a segment are those that the broker sees. They are the object's content,
// rewritten with the segment's Shift. The marker's digest is that of the content. The rewrite
// discards the leader epochs, so that digest cannot be computed from the served bytes.

// cacheKey returns the key under which a chunk cache has the served bytes.
func (s Segment) cacheKey() string {
	if s.Shift == 0 {
		return s.Key()
	}
	return s.Key() + shiftInfix + strconv.Itoa(int(s.Shift))
}

const shiftInfix = "#shift-"

// SegmentKey returns the key in the store of a segment that a chunk cache has. ok is false for a sidecar file.
func SegmentKey(cacheKey string) (key string, ok bool) {
	i := strings.LastIndex(cacheKey, bucket.LogSuffix+shiftInfix)
	if i >= 0 {
		return cacheKey[:i] + bucket.LogSuffix, true
	}
	return cacheKey, strings.HasSuffix(cacheKey, bucket.LogSuffix)
}

// Served returns a reader of the served bytes, given a reader of the segment's whole content.
func (s Segment) Served(content io.Reader) io.Reader {
	if s.Shift == 0 {
		return content
	}
	return s.Shift.Reader(content)
}

// ServedSidecars returns the sidecar files that the broker may see, given the uploaded ones by
// suffix. An attached segment has no producer snapshot, because the uploaded one describes the
// producers of the original topic. It fails with ErrSidecar if the transaction index is invalid.
func (s Segment) ServedSidecars(files map[string][]byte) (map[string][]byte, error) {
	if s.Shift == 0 {
		return files, nil
	}
	served := maps.Clone(files)
	delete(served, bucket.SnapshotSuffix)
	if index, ok := served[bucket.TxnIndexSuffix]; ok {
		var err error
		served[bucket.TxnIndexSuffix], err = s.Shift.TxnIndex(index)
		if err != nil {
			return nil, fmt.Errorf("%w: %v", ErrSidecar, err)
		}
	}
	return served, nil
}

// Original is what a local copy of a segment must match.
type Original struct {
	segment Segment
	store   *bucket.Bucket
	served  marker.Digest // the XXH3-128 of an attached segment's served bytes
}

// Original returns the means to verify a local copy by its digest. For an attached segment it reads
// the whole object, and ok is false if the object is missing, archived or damaged. For an encrypted
// segment it loads the key, and may fail with codec.ErrKey.
func (s Segment) Original(ctx context.Context, store *bucket.Bucket) (o Original, ok bool, err error) {
	o = Original{segment: s, store: store}
	if s.Shift == 0 {
		if IsEncrypted(s.Marker) {
			_, err = s.Reader(store).open(ctx, store)
		}
		if objstore.IsObjectFault(err) { // the keys that are loaded may still match
			return o, len(store.Keys().Loaded()) > 0, nil
		}
		return o, err == nil, err
	}
	hash := xxh3.New()
	served := s.Shift.Writer(hash)
	stored, err := s.Reader(store).copyTo(ctx, served)
	switch {
	case objstore.IsObjectFault(err):
		return o, false, nil
	case err != nil:
		return o, false, err
	}
	err = served.Flush()
	o.served = hash.Sum128().Bytes()
	return o, s.HasDigest(store, stored), err
}

// Matches reports whether a local file with the XXH3-128 digest is a copy of the served bytes.
func (o Original) Matches(digest marker.Digest) bool {
	if o.segment.Shift != 0 {
		return digest == o.served
	}
	return o.segment.HasDigest(o.store, digest)
}

// IsCopy reports whether r begins with a copy of the served bytes. An error is that of r.
func (o Original) IsCopy(r io.Reader) (bool, error) {
	hash := xxh3.New()
	size := o.segment.Marker.Size
	n, err := io.CopyBuffer(hash, io.LimitReader(r, size), make([]byte, min(max(size, 1), 1<<20)))
	return err == nil && n == size && o.Matches(hash.Sum128().Bytes()), err
}

// IsLocalCopy reports, without a request, whether r begins with an intact copy of the segment's
// served bytes. It compares the digest, and fails with codec.ErrKey if that is keyed and no key is
// loaded. For an attached segment it instead requires valid batches with the marker's size, offsets
// and timestamp, which an unverified segment never has. Any other error is that of r.
func (s Segment) IsLocalCopy(store *bucket.Bucket, r io.Reader) (bool, error) {
	if s.Shift == 0 {
		if IsEncrypted(s.Marker) && len(store.Keys().Loaded()) == 0 {
			return false, fmt.Errorf("%w: the local copy of an encrypted segment cannot be verified", codec.ErrKey)
		}
		return Original{segment: s, store: store}.IsCopy(r)
	}
	in := &watchedReader{r: io.LimitReader(r, s.Marker.Size)}
	found, err := segment.Walk(in, s.Marker.Size, s.Marker.Start, segment.Kafka, nil)
	if err != nil || s.hasBlockChecksums() {
		return false, in.err
	}
	return found.End == s.Marker.End && found.MaxTimestamp == s.Marker.MaxTimestamp, in.err
}

// watchedReader records the error of a reader, to tell it from an error about the data.
type watchedReader struct {
	r   io.Reader
	err error
}

func (w *watchedReader) Read(p []byte) (int, error) {
	n, err := w.r.Read(p)
	if err != nil && err != io.EOF {
		w.err = err
	}
	return n, err
}
