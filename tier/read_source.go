package tier

import (
	"context"
	"errors"
	"fmt"
	"io"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/coldread"
	"github.com/tierfs/tierfs/internal/remote"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/segment"
)

// A Source is where the bytes of one READ come from. A local source holds the
// file's lock shared until Release, so that an eviction waits for it; a remote one
// holds nothing: objects do not change.
type Source struct {
	f     *File
	local bool
	rec   marker.Record
	from  marker.Record // the upload that is read: that of rec, or another copy
	sidecarLocation
	err error
}

// sidecarLocation is the name that the files beside a remote segment go by.
type sidecarLocation struct {
	link link
	ok   bool // there is one, and what stands beside it is to be believed
}

// matches reports whether the files beside the name are those of the record: a
// segment that was given another start has another's index beside it, or none.
func (b sidecarLocation) matches(rec marker.Record) bool {
	start, _, ok := segment.ParseStem(b.link.name)
	return b.ok && ok && start == rec.Start
}

// trustsSidecars reports whether what stands beside a name of the file is to be used for its
// record.
func (f *File) trustsSidecars(b sidecarLocation, rec marker.Record) bool {
	return b.matches(rec) && f.ensureUse().suspectIndex.Load() != uint64(rec.UploadID)
}

// Source gives the source for one READ. Release it.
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

// Local reports whether the bytes are in the inode itself.
func (s Source) Local() bool { return s.local }

// Size is the size of a remote segment in bytes.
func (s Source) Size() int64 { return s.rec.Size }

// Release ends the use of the source.
func (s Source) Release() {
	if s.local {
		s.f.mu.RUnlock()
	}
}

// ReadAt reads a remote segment as io.ReaderAt does: all of p, or less together
// with io.EOF at the segment's end. Otherwise it fails whole: with
// [ErrUnavailable] when the store did not give the bytes in time.
func (s Source) ReadAt(ctx context.Context, p []byte, off int64) (int, error) {
	if s.err != nil {
		return 0, s.err
	}
	if off >= s.rec.Size {
		return 0, io.EOF
	}
	var eof error
	if rest := s.rec.Size - off; int64(len(p)) > rest {
		p, eof = p[:rest], io.EOF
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

// readUpload reads from one upload: with the local index, and then with the uploaded one.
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
		Segment: &s.f.ensureUse().cold, Object: r.Object, Buf: p, Off: off, Backfill: r.backfill, ReadLocal: r.readLocal, Predict: r.predict, Inode: r.inode,
	})
}

// A remoteObject is what reads of a remote segment are about, made once for all of them.
type remoteObject struct {
	chunkcache.Object
	f   *File
	rec marker.Record
	sidecarLocation
	partition *Partition                         // nil: places in others are not foreseen
	predict   func(off int64) []chunkcache.Place // alike; nil as partition
	backfill  func() bool                        // isBackfill, as a value that no read has to make
	inode     func() uint64                      // inodeNumber, likewise
	readLocal func(b []byte, off int64) bool     // fills b from what is still on the disk, if all of it is; nil: nothing is
}

// remoteObject returns the file's remoteObject.
func (s *Source) remoteObject() (*remoteObject, error) {
	if r := s.f.ensureUse().object.Load(); r != nil && r.rec == s.from && r.sidecarLocation == s.sidecarLocation {
		return r, nil
	}
	r := &remoteObject{f: s.f, rec: s.from, sidecarLocation: s.sidecarLocation}
	var err error
	if r.Object, err = s.f.v.cacheObject(r.rec, r.sidecarLocation); err != nil {
		return nil, err
	}
	if s.f.ensureUse().unindexed.Load() == uint64(r.rec.UploadID) {
		r.Index = nil
	}
	r.Next, r.backfill, r.inode = r.nextObject, r.isBackfill, s.f.inodeNumber
	if start := s.f.v.startFiles.pagesOf(s.rec, r.sidecarLocation); start != nil {
		r.readLocal = start.readAt
	}
	if rules := s.f.v.Broker(); rules != nil && rules.ReadsOneByOne() {
		if r.partition = s.f.v.partitionByDir(r.link.dir); r.partition != nil {
			r.predict = r.prefetchTargets
		}
	}
	if s.f.v.Broker() != nil { // else its bytes could be checked later
		s.f.ensureUse().object.Store(r)
	}
	return r, nil
}

// inodeNumber returns the number of the backing file, which the mount shows too, or 0.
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

// useUploadedIndex falls back from the local index to the uploaded one, if that is intact. A corrupt index
// gives wrong batch boundaries, and intact data then fails its checksums.
func (s *Source) useUploadedIndex(ctx context.Context, reader waitingRead, why error) bool {
	v := s.f.v
	partition, err := v.registry.Lookup(s.from)
	if err != nil || s.from.IndexSize == 0 {
		return false
	}
	intact, from := false, s.from // a copy keeps s on the stack of every read
	_ = reader.runRequest(ctx, func(ctx context.Context) { intact, _ = remote.Of(partition, from).VerifyIndex(ctx, v.opt.Store) })
	if !intact { // after an error, the next read tries again
		return false
	}
	if s.f.ensureUse().suspectIndex.Swap(uint64(s.from.UploadID)) != uint64(s.from.UploadID) {
		v.log.Warn("an object failed verification; the segment's local index may be corrupt and is no longer used", "segment", s.link.name, "err", why)
	}
	v.opt.Cache.Drop(partition.Key(s.from, source.LogSuffix))
	s.f.ensureUse().cold.Forget()
	s.ok = false
	return true
}

// uploadOf returns the upload that a record names.
func (v *Volume) uploadOf(rec marker.Record) (remote.Segment, error) {
	partition, err := v.registry.Lookup(rec)
	if err != nil {
		return remote.Segment{}, err
	}
	return remote.Of(partition, rec), nil
}

// remoteCache returns the reader of uploads through the chunk cache. label names the topic.
func (v *Volume) remoteCache(label string) remote.Cache {
	return remote.Cache{Chunks: v.opt.Cache, Store: v.opt.Store, Label: label}
}

// cacheObject describes a record's object for the cache.
func (v *Volume) cacheObject(rec marker.Record, b sidecarLocation) (chunkcache.Object, error) {
	stored, err := v.uploadOf(rec)
	if err != nil {
		return chunkcache.Object{}, err
	}
	o := v.remoteCache(v.topicOf(b.link.dir)).Object(stored)
	if rec.Flags&marker.FlagSums != 0 {
		return v.withBlockChecksums(o, rec), nil
	}
	rules := v.Broker()
	if rules == nil || rules.Format() == segment.Generic {
		return o, nil
	}
	format := rules.Format()
	o.Check = func(data []byte) (int64, error) { return segment.Check(data, format, rec.Start, rec.End) }
	o.Index = func(ctx context.Context) ([]int64, error) { return v.boundaries(ctx, rec, b, format) }
	return o, nil
}

// topicOf names the topic of a directory, for the metrics.
func (v *Volume) topicOf(dir handle.Handle) string {
	v.mu.RLock()
	defer v.mu.RUnlock()
	if p := v.partitions[dir]; p != nil {
		return p.name.Topic
	}
	return ""
}

// boundaries returns the batch starts of a remote segment: from the index beside
// it, or from the index object when that is missing, damaged, or not the one that
// was uploaded. The cache keeps that object like any other, so that a restart asks
// the store for nothing.
func (v *Volume) boundaries(ctx context.Context, rec marker.Record, b sidecarLocation, format segment.Format) ([]int64, error) {
	if rec.IndexSize == 0 {
		return nil, nil // there was none that fits
	}
	suffix := v.Broker().IndexSuffix()
	var local error = unix.ENOENT
	if b.matches(rec) {
		dir, err := v.openDir(b.link.dir)
		if err != nil {
			return nil, err
		}
		defer unix.Close(dir)
		var raw []byte
		if raw, local = durable.ReadFile(dir, segment.Stem(rec.Start)+suffix, maxIndex); local == nil && int64(len(raw)) != rec.IndexSize && !rec.Shared() {
			local = fmt.Errorf("the local index has %d bytes, not %d", len(raw), rec.IndexSize)
		}
		if local == nil {
			var starts []int64
			if starts, local = segment.Boundaries(raw, rec.Size, format); local == nil {
				return starts, nil
			}
		}
	}
	stored, err := v.uploadOf(rec)
	if err != nil {
		return nil, err
	}
	if rec.IndexSize > maxIndex {
		return nil, fmt.Errorf("object %s: %d bytes is too large for an index", stored.IndexKey(), rec.IndexSize)
	}
	raw, err := v.remoteCache(v.topicOf(b.link.dir)).Index(ctx, stored)
	if err != nil {
		return nil, errors.Join(local, err)
	}
	starts, err := segment.Boundaries(raw, rec.Size, format)
	if err != nil {
		v.opt.Cache.Drop(stored.IndexKey()) // nothing else would find out that it is bad
	}
	return starts, err
}

const maxIndex = 64 << 20
