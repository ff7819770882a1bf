package reader

import (
	"context"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// maxIndex is the limit for an index or a producer snapshot, in bytes.
const maxIndex = 64 << 20

// Boundaries returns the batch positions of a remote segment. It uses the local index, or the
// uploaded index if the local one is missing, damaged or different. The chunk cache stores the
// uploaded index like any other object, so a restart needs no request to the store. Boundaries
// returns no positions if neither index is usable.
func (r *Reader) Boundaries(ctx context.Context, rec marker.Marker, b Sidecars, format segment.Format) ([]int64, error) {
	if rec.IndexSize == 0 || rec.IndexSize > maxIndex {
		return nil, nil // the segment had no valid index when it was uploaded
	}
	if starts := r.localBoundaries(rec, b, format); starts != nil {
		return starts, nil
	}
	stored, err := r.UploadOf(rec)
	if err != nil {
		return nil, err
	}
	raw, err := r.remoteCache(r.opt.TopicOf(b.Dir)).Index(ctx, stored)
	if err != nil && !objstore.IsObjectFault(err) {
		return nil, err
	}
	var starts []int64
	if err == nil {
		starts, err = segment.Boundaries(raw, rec.Size, format)
	}
	if err != nil {
		r.opt.Cache.Drop(stored.IndexKey()) // no other check would evict a corrupt copy
		r.opt.Log.Warn("a segment has no usable index; its first read downloads all of it", "object", stored.Key(), "err", err)
	}
	return starts, nil
}

// localBoundaries returns the batch positions in the local index, or nil if that is not usable.
func (r *Reader) localBoundaries(rec marker.Marker, b Sidecars, format segment.Format) []int64 {
	if !b.matches(rec) {
		return nil
	}
	dir, err := r.opt.Disk.OpenDir(b.Dir)
	if err != nil {
		return nil
	}
	defer unix.Close(dir)
	raw, err := durable.ReadFile(dir, segment.FormatBaseOffset(rec.Start)+r.opt.Broker().IndexSuffix(), maxIndex)
	wrongSize := int64(len(raw)) != rec.IndexSize && !rec.Shared()
	if err != nil || wrongSize {
		return nil
	}
	starts, _ := segment.Boundaries(raw, rec.Size, format)
	return starts
}

// useUploadedIndex falls back from the local index to the uploaded one, if that is intact. A
// corrupt index gives wrong batch boundaries, and intact data then fails its checksums.
func (r *Reader) useUploadedIndex(ctx context.Context, s Segment, from marker.Marker, waiting waitingRead, why error) bool {
	stored, err := r.UploadOf(from)
	if err != nil || from.IndexSize == 0 {
		return false
	}
	intact := false
	_ = r.runRequest(ctx, waiting, func(ctx context.Context) { intact, _ = stored.VerifyIndex(ctx, r.opt.Store) })
	if !intact { // after an error, the next read tries again
		return false
	}
	state := s.File.State()
	if state.SuspectIndex.Swap(uint64(from.UploadID)) != uint64(from.UploadID) {
		r.opt.Log.Warn("an object failed verification; the segment's local index may be corrupt and is no longer used", "segment", s.Sidecars.Name, "err", why)
	}
	r.opt.Cache.Drop(stored.CacheKeys()[0])
	state.Cold.Forget()
	return true
}

// DropIndexes makes reads of an upload work without an index. The segment has the right digest, so
// the index that the failed read used is wrong, and the uploaded index is not usable either.
func (r *Reader) DropIndexes(state *State, from marker.Marker) {
	state.unindexed.Store(uint64(from.UploadID))
	state.Invalidate()
	r.Uncache(from)
	state.Cold.Forget()
}

// withTimeIndex opens a segment's local offset index and time index, and calls use with them.
func (r *Reader) withTimeIndex(partition linux.Handle, baseOffset uint64, use func(segment.KafkaTimes) error) error {
	dir, err := r.opt.Disk.OpenDir(partition)
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	var files [2]linux.Reader
	var sizes [2]int64
	for i, suffix := range []string{r.opt.Broker().IndexSuffix(), bucket.TimeIndexSuffix} {
		name := segment.FormatBaseOffset(baseOffset) + suffix
		fd, err := linux.Open(dir, name, unix.O_RDONLY, 0)
		if err != nil {
			return err
		}
		defer unix.Close(fd)
		var st unix.Stat_t
		if err := unix.Fstat(fd, &st); err != nil {
			return linux.PathError("stat", name, err)
		}
		files[i] = linux.Reader(fd)
		sizes[i] = st.Size
	}
	return use(segment.KafkaTimes{Offsets: files[0], OffsetsSize: sizes[0], Times: files[1], TimesSize: sizes[1]})
}
