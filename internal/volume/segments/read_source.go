package segments

import (
	"context"
	"errors"
	"fmt"
	"io"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/store/remote"
	"github.com/tierfs/tierfs/internal/volume/coldread"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/segment"
)

// A Source is the location of the data for one READ request. A local source holds the file's lock
// in shared mode until Release, so that an eviction waits for the read. A remote source holds no
// lock, because objects are immutable.
type Source struct {
	f     *File
	local bool
	rec   marker.Record
	from  marker.Record // the upload to read: the one in rec, or another copy
	sidecarLocation
	err error
}

// A sidecarLocation is the link of a remote segment next to which its sidecar files are found.
type sidecarLocation struct {
	link link
	ok   bool // set if the segment has a link, and its sidecar files may be used
}

// matches reports whether the sidecar files at this location belong to the marker's upload. A
// segment that was renamed to another base offset has no index next to it, or that of another
// segment.
func (b sidecarLocation) matches(rec marker.Record) bool {
	start, _, ok := segment.ParseStem(b.link.name)
	return b.ok && ok && start == rec.Start
}

// trustsSidecars reports whether reads of the upload rec may use the local sidecar files at b.
func (f *File) trustsSidecars(b sidecarLocation, rec marker.Record) bool {
	return b.matches(rec) && f.ensureUse().suspectIndex.Load() != uint64(rec.UploadID)
}

// Source returns the source for one READ request. The caller must release it.
func (f *File) Source() Source {
	f.mu.RLock()
	if f.state == Local || f.state == Uploaded {
		return Source{f: f, local: true}
	}
	s := Source{f: f, rec: f.rec}
	s.link, s.ok = f.primaryLink()
	if f.state == Quarantined {
		s.err = quarantined(f.transferInfo().quarantineReason)
	}
	f.mu.RUnlock()
	return s
}

func quarantined(why string) error { return fmt.Errorf("%w: %s", ErrQuarantined, why) }

// Local reports whether the data is in the backing file.
func (s Source) Local() bool { return s.local }

// Size returns the size of a remote segment in bytes.
func (s Source) Size() int64 { return s.rec.Size }

// Release ends the use of the source.
func (s Source) Release() {
	if s.local {
		s.f.mu.RUnlock()
	}
}

// ReadAt reads a remote segment, like io.ReaderAt. It fills all of p, or returns fewer bytes and
// io.EOF at the end of the segment. After any other error it returns no data. The error is
// [ErrUnavailable] if the store did not deliver the data in time.
func (s Source) ReadAt(ctx context.Context, p []byte, off int64) (int, error) {
	if s.err != nil {
		return 0, s.err
	}
	if off >= s.rec.Size {
		return 0, io.EOF
	}
	var eof error
	if rest := s.rec.Size - off; int64(len(p)) > rest {
		p = p[:rest]
		eof = io.EOF
	}
	v := s.f.v
	if v.opt.Cache == nil {
		return 0, fmt.Errorf("%w: no store is configured", ErrUnavailable)
	}
	err := s.f.withAnyCopy(ctx, s.rec, waitingRead{s.f, p, off}, func(from marker.Record) error { return s.readUpload(ctx, from, p, off) })
	if err != nil {
		return 0, err
	}
	return len(p), eof
}

// readUpload reads from one upload. It uses the local index, and retries with the uploaded index if
// the data fails verification.
func (s Source) readUpload(ctx context.Context, from marker.Record, p []byte, off int64) error {
	s.from, s.ok = from, s.f.trustsSidecars(s.sidecarLocation, from)
	err := s.read(ctx, p, off)
	if s.ok && errors.Is(err, chunkcache.ErrBadObject) && s.useUploadedIndex(ctx, waitingRead{s.f, p, off}, err) {
		err = s.read(ctx, p, off)
	}
	return err
}

func (s *Source) read(ctx context.Context, p []byte, off int64) error {
	r, err := s.remoteObject()
	if err != nil {
		return err
	}
	if r.partition != nil {
		r.partition.noteRemoteRead()
	}
	return s.f.v.cold.Read(ctx, coldread.Request{
		Segment: &s.f.ensureUse().cold, Object: r.Object, Buf: p, Off: off, Backfill: r.backfill, ReadLocal: r.readLocal, Inode: r.inode,
		Predict: r.predict, IsOldest: r.isOldest,
	})
}

// A remoteObject describes a remote segment for the chunk cache and for package coldread. It is
// built once and reused by all reads.
type remoteObject struct {
	chunkcache.Object
	f   *File
	rec marker.Record
	sidecarLocation
	partition *Partition                         // nil if nothing is prefetched in other partitions
	predict   func(off int64) []chunkcache.Place // prefetchTargets; nil if partition is nil
	isOldest  func(off int64) bool               // isOldestRecord; nil if partition is nil
	backfill  func() bool                        // isBackfill, bound once so that reads do not allocate
	inode     func() uint64                      // inodeNumber, bound once for the same reason
	// readLocal fills b from the start file, if that has the whole range. It is nil if the segment
	// has no start file.
	readLocal func(b []byte, off int64) bool
}

// remoteObject returns the file's remoteObject, and builds it if the cached one is out of date.
func (s *Source) remoteObject() (*remoteObject, error) {
	if r := s.f.ensureUse().object.Load(); r != nil && r.rec == s.from && r.sidecarLocation == s.sidecarLocation {
		return r, nil
	}
	r := &remoteObject{f: s.f, rec: s.from, sidecarLocation: s.sidecarLocation}
	object, err := s.f.cacheObject(r.rec, r.sidecarLocation)
	if err != nil {
		return nil, err
	}
	r.Object = object
	r.Next = r.nextObject
	r.backfill = r.isBackfill
	r.inode = s.f.inodeNumber
	if start := s.f.v.startFiles.pagesOf(s.rec, r.sidecarLocation); start != nil {
		r.readLocal = start.readAt
	}
	if rules := s.f.v.Broker(); rules != nil && rules.ReadsOneByOne() {
		r.partition = s.f.v.partitionByDir(r.link.dir)
		if r.partition != nil {
			r.predict = r.prefetchTargets
			r.isOldest = r.isOldestRecord
		}
	}
	s.f.ensureUse().object.Store(r)
	return r, nil
}

// inodeNumber returns the inode number of the backing file, which the mount reports too. It returns
// 0 after an error.
func (f *File) inodeNumber() uint64 {
	fd, err := f.open(unix.O_PATH)
	if err != nil {
		return 0
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	_ = unix.Fstat(fd, &st) // leaves the number 0
	return st.Ino
}

// useUploadedIndex falls back from the local index to the uploaded one, if that is intact. A
// corrupt index gives wrong batch boundaries, and intact data then fails its checksums.
func (s *Source) useUploadedIndex(ctx context.Context, reader waitingRead, why error) bool {
	v := s.f.v
	partition, err := v.registry.Lookup(s.from)
	if err != nil || s.from.IndexSize == 0 {
		return false
	}
	intact := false
	from := s.from // copying the field keeps s from escaping to the heap on every read
	_ = reader.runRequest(ctx, func(ctx context.Context) { intact, _ = remote.Of(partition, from).VerifyIndex(ctx, v.opt.Store) })
	if !intact { // after an error, the next read tries again
		return false
	}
	if s.f.ensureUse().suspectIndex.Swap(uint64(s.from.UploadID)) != uint64(s.from.UploadID) {
		v.log.Warn("an object failed verification; the segment's local index may be corrupt and is no longer used", "segment", s.link.name, "err", why)
	}
	v.opt.Cache.Drop(remote.Of(partition, s.from).CacheKeys()[0])
	s.f.ensureUse().cold.Forget()
	s.ok = false
	return true
}

// uploadOf returns the upload that a marker refers to.
func (v *Volume) uploadOf(rec marker.Record) (remote.Segment, error) {
	partition, err := v.registry.Lookup(rec)
	if err != nil {
		return remote.Segment{}, err
	}
	return remote.Of(partition, rec), nil
}

// remoteCache returns the reader of uploads through the chunk cache. label names the topic.
func (v *Volume) remoteCache(label string) remote.Cache {
	return remote.Cache{Chunks: v.opt.Cache, Store: v.opt.Store, Tables: v.tables, Label: label}
}

// cacheObject describes an upload of the file for the chunk cache. Unless the repairer has found
// that no index matches the upload, its batches are located with an index.
func (f *File) cacheObject(rec marker.Record, b sidecarLocation) (chunkcache.Object, error) {
	return f.v.cacheObject(rec, b, f.ensureUse().unindexed.Load() != uint64(rec.UploadID))
}

// errNoLayout means that a remote segment cannot be verified, because its format is unknown.
var errNoLayout = errors.New("cannot verify a remote segment, because the directory's broker is unknown; set mount.layout")

// cacheObject describes a marker's object for the chunk cache, including how to verify its data.
func (v *Volume) cacheObject(rec marker.Record, b sidecarLocation, useIndex bool) (chunkcache.Object, error) {
	stored, err := v.uploadOf(rec)
	if err != nil {
		return chunkcache.Object{}, err
	}
	cache := v.remoteCache(v.topicOf(b.link.dir))
	o := cache.Object(stored)
	if rec.Flags&marker.FlagSums != 0 {
		if stored.Shift != 0 {
			return o, nil
		}
		return v.withBlockChecksums(o, rec), nil
	}
	rules := v.Broker()
	if rules == nil {
		return chunkcache.Object{}, errNoLayout
	}
	format := rules.Format()
	if format == segment.Generic {
		return o, nil
	}
	var index remote.IndexLoader
	if useIndex {
		index = func(ctx context.Context) ([]int64, error) { return v.boundaries(ctx, rec, b, format) }
	}
	return cache.WithBatchChecks(o, stored, format, index), nil
}

// BusyHandlers returns the number of Kafka's request handlers if they have recently been too few for the
// reads of evicted data, or else 0.
func (v *Volume) BusyHandlers() int { return v.cold.HandlerShortage() }

// topicOf returns the topic of a partition directory, as a label for metrics.
func (v *Volume) topicOf(dir handle.Handle) string {
	v.mu.RLock()
	defer v.mu.RUnlock()
	if p := v.partitions[dir]; p != nil {
		return p.name.Topic
	}
	return ""
}

// boundaries returns the batch positions of a remote segment. It uses the local index, or the
// uploaded index if the local one is missing, damaged or different. The chunk cache stores the
// uploaded index like any other object, so a restart needs no request to the store. boundaries
// returns no positions if neither index is usable.
func (v *Volume) boundaries(ctx context.Context, rec marker.Record, b sidecarLocation, format segment.Format) ([]int64, error) {
	if rec.IndexSize == 0 || rec.IndexSize > maxIndex {
		return nil, nil // the segment had no valid index when it was uploaded
	}
	if starts := v.localBoundaries(rec, b, format); starts != nil {
		return starts, nil
	}
	stored, err := v.uploadOf(rec)
	if err != nil {
		return nil, err
	}
	raw, err := v.remoteCache(v.topicOf(b.link.dir)).Index(ctx, stored)
	if err != nil && !isUploadFault(err) {
		return nil, err
	}
	var starts []int64
	if err == nil {
		starts, err = segment.Boundaries(raw, rec.Size, format)
	}
	if err != nil {
		v.opt.Cache.Drop(stored.IndexKey()) // no other check would evict a corrupt copy
		v.log.Warn("a segment has no usable index; its first read downloads all of it", "object", stored.Key(), "err", err)
	}
	return starts, nil
}

// localBoundaries returns the batch positions in the local index, or nil if that is not usable.
func (v *Volume) localBoundaries(rec marker.Record, b sidecarLocation, format segment.Format) []int64 {
	if !b.matches(rec) {
		return nil
	}
	dir, err := v.openDir(b.link.dir)
	if err != nil {
		return nil
	}
	defer unix.Close(dir)
	raw, err := durable.ReadFile(dir, segment.Stem(rec.Start)+v.Broker().IndexSuffix(), maxIndex)
	if err != nil || int64(len(raw)) != rec.IndexSize && !rec.Shared() {
		return nil
	}
	starts, _ := segment.Boundaries(raw, rec.Size, format)
	return starts
}

const maxIndex = 64 << 20
