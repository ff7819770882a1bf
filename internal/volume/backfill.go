package volume

import (
	"math"

	"github.com/tierfs/tierfs/chunkcache"
)

// isBackfill reports whether the partition's remote segments after this one are larger than the
// cache. A reader that is so far behind displaces little of the data that is cached for other
// readers (see [chunkcache.Object].Cold).
func (r *remoteObject) isBackfill() bool {
	return r.f.table.partitionByDir(r.link.dir()).hasRemoteAfter(r.rec.Start, r.f.table.cache.Stats().Budget)
}

// followingBytes returns the size of the partition's remote segments after this one.
func (r *remoteObject) followingBytes() int64 {
	return r.f.table.partitionByDir(r.link.dir()).remoteBytesAfter(r.rec.Start, math.MaxInt64)
}

// nextObject returns the object of the following segment. It returns false if that segment is not
// remote, or if its lock is held exclusively.
func (r *remoteObject) nextObject() (chunkcache.Object, bool) {
	files := r.f.table.partitionByDir(r.link.dir()).filesAfter(r.rec.Start, 1)
	if len(files) == 0 {
		return chunkcache.Object{}, false
	}
	next, ok := files[0].tryRemoteObject()
	next.Next = next.nextObject
	return next.Object, ok
}

// tryRemoteObject describes the object of a remote segment for prefetching, without waiting for the
// file's lock. It returns false if the segment is not remote, or if the lock is held exclusively.
func (f *File) tryRemoteObject() (remoteObject, bool) {
	if !f.mu.TryRLock() {
		return remoteObject{}, false
	}
	remote := f.state.readRemotely()
	r := remoteObject{f: f, rec: *f.rec}
	var named bool
	r.link, named = f.primaryLink()
	f.mu.RUnlock()
	if !remote || r.rec.Size == 0 {
		return remoteObject{}, false
	}
	var err error
	r.Object, err = f.table.reader.Object(readerFile{f}.segment(r.rec, r.link, named))
	return r, err == nil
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
