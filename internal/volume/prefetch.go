package volume

import (
	"math"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/volume/reader"
	"github.com/tierfs/tierfs/marker"
)

// This file gives package reader the segments around a remote one, for its prefetching. Nothing here
// waits for the lock of a file.

// A remoteObject is a remote segment in relation to the segments around it.
type remoteObject struct {
	f         *File
	segment   reader.Segment
	partition *Partition // nil if nothing is prefetched in other partitions
}

func (r readerFile) Prefetch(rec marker.Marker, at reader.Sidecars) reader.Prefetch {
	o := &remoteObject{f: r.f, segment: reader.Segment{File: r, Marker: rec, Sidecars: at}}
	prefetch := reader.Prefetch{Next: o.nextObject, Following: o.followingBytes, Backfill: o.isBackfill}
	if rules := r.f.table.Broker(); rules != nil && rules.ReadsOneByOne() {
		o.partition = r.f.table.partitionByDir(at.Dir)
	}
	if o.partition != nil {
		prefetch.Predict = o.prefetchTargets
		prefetch.IsOldest = o.isOldestRecord
		prefetch.OnRead = o.partition.backoffs.NoteRead
	}
	return prefetch
}

// isBackfill reports whether the partition's remote segments after this one are larger than the
// cache. A reader that is so far behind displaces little of the data that is cached for other
// readers (see [chunkcache.Object].Cold).
func (r *remoteObject) isBackfill() bool {
	return r.currentPartition().hasRemoteAfter(r.segment.Marker.Start, r.f.table.cache.Stats().Budget)
}

// followingBytes returns the size of the partition's remote segments after this one.
func (r *remoteObject) followingBytes() int64 {
	return r.currentPartition().remoteBytesAfter(r.segment.Marker.Start, math.MaxInt64)
}

func (r *remoteObject) currentPartition() *Partition {
	return r.f.table.partitionByDir(r.segment.Sidecars.Dir)
}

// nextObject returns the object of the following segment. If that segment is not remote, or if its lock is
// held exclusively, only a starting Iggy has a next object.
func (r *remoteObject) nextObject() (chunkcache.Object, bool) {
	var next remoteObject
	ok := false
	if files := r.currentPartition().filesAfter(r.segment.Marker.Start, 1); len(files) > 0 {
		next, ok = files[0].tryRemoteObject()
	}
	if !ok {
		next, ok = r.f.table.nextAtIggyStartup(r.currentPartition())
	}
	if !ok {
		return chunkcache.Object{}, false
	}

	object, err := r.f.table.reader.Object(next.segment)
	object.Next = next.nextObject
	return object, err == nil
}

// tryRemoteObject returns false if the segment is not remote, or if its lock is held exclusively.
func (f *File) tryRemoteObject() (remoteObject, bool) {
	if !f.mu.TryRLock() {
		return remoteObject{}, false
	}
	defer f.mu.RUnlock()

	at, named := f.primaryLink()
	return remoteObject{f: f, segment: readerFile{f}.segment(*f.rec, at, named)}, f.state.readRemotely() && f.rec.Size != 0
}

// isOldestRecord reports whether off is the start of the partition's oldest segment.
func (r *remoteObject) isOldestRecord(off int64) bool {
	return off <= 0 && r.f.table.isOldestSegment(r.partition, r.f)
}

// prefetchTargets calls [reader.Reader.Predict]. The partitions with the closest numbers come first.
func (r *remoteObject) prefetchTargets(off int64) []chunkcache.PrefetchTarget {
	return r.f.table.reader.Predict(r.segment, off, r.isOldestRecord(off), func(yield func(reader.Sibling) bool) {
		for _, p := range r.f.table.siblingPartitions(r.partition) {
			if !yield(sibling{p}) {
				return
			}
		}
	})
}

// sibling implements [reader.Sibling], so that Partition need not export these methods.
type sibling struct{ p *Partition }

func (s sibling) Backoffs() *reader.Backoffs { return &s.p.backoffs }

func (s sibling) RemoteAt(at int64, oldest bool) (reader.Segment, bool) {
	for _, seg := range s.p.Segments() {
		if !oldest && hasObject(seg.State) && seg.Record.MaxTimestamp/1000 < at {
			continue
		}
		r, ok := seg.File.tryRemoteObject()
		return r.segment, ok
	}
	return reader.Segment{}, false
}

// hasRemoteAfter reports whether the remote segments after a base offset have more than the given
// number of bytes. p may be nil.
func (p *Partition) hasRemoteAfter(start uint64, bytes int64) bool {
	return p.remoteBytesAfter(start, bytes) > bytes
}

// remoteBytesAfter adds up the remote segments after a base offset, until the sum exceeds enough. It
// skips segments that are locked by a step. p may be nil.
func (p *Partition) remoteBytesAfter(start uint64, enough int64) (bytes int64) {
	for _, f := range p.filesAfter(start, maxBackfillScan) {
		if !f.mu.TryRLock() {
			continue
		}
		if f.state.readRemotely() {
			bytes += f.rec.Size
		}
		f.mu.RUnlock()
		if bytes > enough {
			break
		}
	}
	return bytes
}

// maxBackfillScan is the number of segments that remoteBytesAfter examines at most.
const maxBackfillScan = 1000
