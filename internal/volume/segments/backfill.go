package segments

import (
	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/handle"
)

// isBackfill reports whether the partition's remote segments after this one are larger than the
// cache. A reader that is so far behind displaces little of the data that is cached for other
// readers (see [chunkcache.Object].Cold).
func (r *remoteObject) isBackfill() bool {
	v := r.f.v
	return v.partitionByDir(r.link.dir).hasRemoteAfter(r.rec.Start, v.opt.Cache.Stats().Budget)
}

// nextObject returns the object of the following segment. It returns false if that segment is not
// remote, or if its lock is held exclusively.
func (r *remoteObject) nextObject() (chunkcache.Object, bool) {
	files := r.f.v.partitionByDir(r.link.dir).filesAfter(r.rec.Start, 1)
	if len(files) == 0 {
		return chunkcache.Object{}, false
	}
	next, ok := files[0].tryRemoteObject()
	return next.Object, ok
}

// tryRemoteObject describes the object of a remote segment for prefetching, without waiting for the
// file's lock. It returns false if the segment is not remote, or if the lock is held exclusively.
func (f *File) tryRemoteObject() (remoteObject, bool) {
	if !f.mu.TryRLock() {
		return remoteObject{}, false
	}
	remote := f.state.readRemotely()
	r := remoteObject{f: f, rec: f.rec}
	r.link, r.ok = f.primaryLink()
	f.mu.RUnlock()
	if !remote || r.rec.Size == 0 {
		return remoteObject{}, false
	}
	r.ok = f.trustsSidecars(r.sidecarLocation, r.rec)
	var err error
	r.Object, err = f.cacheObject(r.rec, r.sidecarLocation)
	return r, err == nil
}

// hasRemoteAfter reports whether the remote segments after a base offset have more than the given
// number of bytes. It skips segments that are locked by a step. p may be nil.
func (p *Partition) hasRemoteAfter(start uint64, bytes int64) bool {
	for _, f := range p.filesAfter(start, maxBackfillScan) {
		if !f.mu.TryRLock() {
			continue
		}
		if f.state.readRemotely() {
			bytes -= f.rec.Size
		}
		f.mu.RUnlock()
		if bytes < 0 {
			return true
		}
	}
	return false
}

// partitionByDir returns the partition of a directory, or nil if there is none.
func (v *Volume) partitionByDir(dir handle.Handle) *Partition {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.partitions[dir]
}

// maxBackfillScan is the number of segments that hasRemoteAfter examines at most.
const maxBackfillScan = 1000

// filesAfter returns up to limit segments after a base offset, in ascending order. p may be nil.
func (p *Partition) filesAfter(start uint64, limit int) []*File {
	if p == nil {
		return nil
	}
	p.v.mu.RLock()
	defer p.v.mu.RUnlock()
	at, found := p.find(start)
	if found {
		at++
	}
	rest := p.segments[at:]
	rest = rest[:min(len(rest), limit)]
	files := make([]*File, len(rest))
	for i, e := range rest {
		files[i] = e.file
	}
	return files
}
