package remote

import (
	"context"
	"fmt"
	"io"
	"maps"
	"strconv"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/segment"
)

// The served bytes of a segment are those that the broker sees. They are the object's content,
// rewritten with the segment's Shift. The marker's digest is that of the content. The rewrite
// discards the leader epochs, so that digest cannot be computed from the served bytes.

// These are suffixes of Kafka's sidecar files.
const (
	txnIndexSuffix = ".txnindex"
	snapshotSuffix = ".snapshot"
)

// cacheKey returns the key under which a chunk cache has the served bytes.
func (s Segment) cacheKey() string {
	if s.Shift == 0 {
		return s.Key()
	}
	return s.Key() + "#shift-" + strconv.Itoa(int(s.Shift))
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
// producers of another history. It fails with ErrSidecar if the transaction index is invalid.
func (s Segment) ServedSidecars(files map[string][]byte) (map[string][]byte, error) {
	if s.Shift == 0 {
		return files, nil
	}
	served := maps.Clone(files)
	delete(served, snapshotSuffix)
	if index, ok := served[txnIndexSuffix]; ok {
		var err error
		if served[txnIndexSuffix], err = s.Shift.TxnIndex(index); err != nil {
			return nil, fmt.Errorf("%w: %v", ErrSidecar, err)
		}
	}
	return served, nil
}

// ServedDigest returns the digest that a local copy of the segment has. For an attached segment it
// reads the whole object, and ok is false if the object is missing, archived or damaged.
func (s Segment) ServedDigest(ctx context.Context, store objstore.Store) (digest marker.Digest, ok bool, err error) {
	if s.Shift == 0 {
		return s.Record.LogHash, true, nil
	}
	hash := xxh3.New()
	served := s.Shift.Writer(hash)
	stored, err := s.copyTo(ctx, store, served)
	switch {
	case isObjectFault(err):
		return digest, false, nil
	case err != nil:
		return digest, false, err
	}
	err = served.Flush()
	return hash.Sum128().Bytes(), stored == s.Record.LogHash, err
}

// IsLocalCopy reports, without a request, whether r begins with an intact copy of the segment's
// served bytes. It compares the digest. For an attached segment it instead requires valid batches
// with the marker's size, offsets and timestamp, which an unverified segment never has. An error is
// that of r.
func (s Segment) IsLocalCopy(r io.Reader) (bool, error) {
	in := &watchedReader{r: io.LimitReader(r, s.Record.Size)}
	if s.Shift == 0 {
		hash := xxh3.New()
		n, err := io.CopyBuffer(hash, in, make([]byte, 1<<20))
		return err == nil && n == s.Record.Size && hash.Sum128().Bytes() == s.Record.LogHash, err
	}
	found, err := segment.Walk(in, s.Record.Size, s.Record.Start, segment.Kafka, nil)
	return err == nil && !s.hasSums() && found.End == s.Record.End && found.MaxTimestamp == s.Record.MaxTimestamp, in.err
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
