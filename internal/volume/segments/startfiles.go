package segments

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"time"
	"weak"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/base/alert"
	"github.com/tierfs/tierfs/internal/base/reserve"
	"github.com/tierfs/tierfs/internal/base/sys"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/segment"
)

// Some brokers read a part of each sealed segment at startup, and treat data that they cannot read
// as lost. An eviction saves these parts in a start file next to the segment (see
// [backing.NewStartFile]), so that the broker can start without the store. Kafka needs them only
// for open transactions; see start_transactions.go.

// ReasonStart means that a segment stays local because the ranges that the broker reads at startup
// cannot be determined, or are too large for a start file.
const ReasonStart layout.Reason = "its index does not fit"

// startFiles keeps the start files in step with the names of their segments, and serves reads from
// them. Without its start file a segment is read from the store, so failures are only logged.
type startFiles struct {
	openDir func(handle.Handle) (int, error) // Volume.openDir
	log     *slog.Logger

	mu     sync.Mutex // guards warned; a leaf lock
	warned time.Time  // when warnNoIndex last logged
}

// newStartFile returns the content of a segment's start file. offsets are those that Kafka looks up
// in the segment.
func (v *Volume) newStartFile(dir int, rec marker.Record, log io.ReaderAt, offsets []uint64) ([]byte, error) {
	broker := v.Broker()
	index, err := durable.ReadFile(dir, segment.Stem(rec.Start)+broker.IndexSuffix(), maxIndex)
	if err != nil {
		return nil, err
	}
	var ranges []layout.Range
	if broker.HasBootRanges() {
		ranges, err = broker.BootRanges(index, log, rec.Size)
	} else {
		ranges, err = lookupRanges(index, log, rec, offsets)
	}
	if err != nil {
		return nil, err
	}
	return backing.NewStartFile(rec, log, ranges)
}

// writeStartFile writes the start file of a segment that is about to be evicted, if it needs one. If
// the disk is full, it returns the file's content as pending, to be written after the eviction has
// freed space.
func (e *eviction) writeStartFile() (pending []byte, err error) {
	v, f, broker := e.v, e.s.File, e.v.Broker()
	name, ok := backing.StartName(e.name)
	rec, uploaded := f.Record()
	if !ok || !uploaded || !broker.HasBootRanges() && broker.Kind() != layout.Kafka {
		return nil, nil
	}
	dir, err := v.openDir(e.p.dir)
	if err != nil {
		return nil, err
	}
	defer unix.Close(dir)
	var offsets []uint64
	if !broker.HasBootRanges() {
		offsets = e.p.openTransactions(dir, e.bounds).lookupsIn(rec)
		if len(offsets) == 0 {
			return nil, nil
		}
	} else if have, err := openStartFile(dir, name, rec); err == nil {
		have.close()
		return nil, nil
	}
	content, err := v.newStartFile(dir, rec, sys.Reader(e.fd), offsets)
	if err != nil {
		return nil, e.refuseWithoutIndex(err)
	}
	f.ensureUse().object.Store(nil) // the cached object may say that there is no start file
	err = v.step("evict:start", func() error { return durable.WriteFile(dir, name, content, 0o644) })
	if reserve.NoSpace(err) {
		return content, nil
	}
	if err == nil {
		e.p.noteLookups(f, offsets)
	}
	return nil, err
}

// refuseWithoutIndex refuses the eviction of a segment whose startup reads cannot be determined.
func (e *eviction) refuseWithoutIndex(err error) error {
	e.v.startFiles.warnNoIndex(join(e.p.Path(), e.name), err)
	return refuse(ReasonStart)
}

// noIndexInterval is the minimum time between two messages of warnNoIndex.
const noIndexInterval = time.Hour

// warnNoIndex logs that a segment stays local because its index is unusable.
func (s *startFiles) warnNoIndex(path string, err error) {
	now := time.Now()
	s.mu.Lock()
	due := now.Sub(s.warned) >= noIndexInterval
	if due {
		s.warned = now
	}
	s.mu.Unlock()
	if due {
		s.log.Warn("segments without a usable index stay local, because the broker's startup would need the store; `tierfs check --deep` says how to repair them",
			"first", path, "err", err, alert.Event())
	}
}

// writePendingStartFile writes a start file for which the disk had no space before the segment was
// truncated. If that fails, the broker's startup reads these ranges from the store.
func (e *eviction) writePendingStartFile(content []byte) {
	v := e.v
	f := e.s.File
	dir, err := v.openDir(e.p.dir)
	if err == nil {
		defer unix.Close(dir)
		name, _ := backing.StartName(e.name)
		err = v.step("evict:start", func() error { return durable.WriteFile(dir, name, content, 0o644) })
		f.ensureUse().object.Store(nil)
	}
	if err != nil {
		v.log.Warn("the next broker startup will need the store for a segment", "segment", join(e.p.Path(), e.name), "err", err)
	}
}

// remove deletes the start file of a segment that is no longer remote. If that fails, the next scan
// deletes the file, or the next eviction replaces it.
func (s *startFiles) remove(dir int, name string) {
	backing, ok := backing.StartName(name)
	if !ok {
		return
	}
	if err := sys.Unlink(dir, backing, 0); err != nil && !errors.Is(err, unix.ENOENT) {
		s.log.Warn("cannot remove a segment's unused startup file", "file", backing, "err", err)
	}
}

// link gives the start file of a remote segment, if there is one, the name that matches the
// segment's new name. It reports whether the old name can be removed. After a crash, the next scan
// removes a start file that has no segment.
func (s *startFiles) link(fromDir int, fromName string, to nameIn) bool {
	target, ok := backing.StartName(to.name)
	origin, has := backing.StartName(fromName)
	if !ok || !has {
		return false
	}
	link := func() error { return unix.Linkat(fromDir, origin, to.dir.FD, target, 0) }
	err := link()
	if errors.Is(err, unix.EEXIST) { // the start file of the segment that is being replaced
		s.remove(to.dir.FD, to.name)
		err = link()
	}
	if err != nil && !errors.Is(err, unix.ENOENT) {
		s.log.Warn("the next broker startup will need the store for a segment", "segment", to.name, "err", err)
		return false
	}
	return true
}

// linkOf is link for a new hard link to f, whose lock the caller holds.
func (s *startFiles) linkOf(f *File, to nameIn) {
	from, ok := f.primaryLink()
	if !ok {
		return
	}
	if dir, err := s.openDir(from.dir); err == nil {
		s.link(dir, from.name, to)
		_ = unix.Close(dir)
	}
}

// openedStartFile is an open start file.
type openedStartFile struct {
	*backing.StartFile
	content *[]byte // the whole file; nil if it is larger than smallStartFile
	fd      int
}

// smallStartFile is the size in bytes up to which a start file is read completely when it is
// opened. Most start files have two to five pages.
const smallStartFile = 64 << 10

func (f openedStartFile) close() { _ = unix.Close(f.fd) }

func openStartFile(dir int, name string, rec marker.Record) (openedStartFile, error) {
	fd, err := sys.Open(dir, name, unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return openedStartFile{}, err
	}
	f := openedStartFile{fd: fd}
	var file io.ReaderAt = sys.Reader(fd)
	var st unix.Stat_t
	if unix.Fstat(fd, &st) == nil && st.Size <= smallStartFile {
		content := make([]byte, st.Size)
		if n, _ := file.ReadAt(content, 0); n == len(content) { // ReadStartFile reports any error
			f.content = &content
			file = bytes.NewReader(content)
		}
	}
	f.StartFile, err = backing.ReadStartFile(file, rec)
	if err != nil {
		_ = unix.Close(fd)
	}
	return f, err
}

// startPages serves the ranges of a remote segment that its start file contains.
type startPages struct {
	files *startFiles
	table *backing.StartFile
	dir   handle.Handle
	name  string
	// content caches the whole file until the next run of Go's garbage collector. A starting broker
	// reads two or more pages of each segment in quick succession.
	content weak.Pointer[[]byte]
}

// pagesOf returns the ranges of a remote segment that its start file has, or nil.
func (s *startFiles) pagesOf(rec marker.Record, b sidecarLocation) *startPages {
	name, ok := backing.StartName(b.link.name)
	if !ok {
		return nil
	}
	dir, err := s.openDir(b.link.dir)
	if err != nil {
		return nil
	}
	defer unix.Close(dir)
	f, err := openStartFile(dir, name, rec)
	if err != nil {
		if !errors.Is(err, unix.ENOENT) {
			s.log.Warn("broker startup is reading a segment from the store", "segment", b.link.name, "err", err)
		}
		return nil
	}
	defer f.close()
	return &startPages{s, f.StartFile, b.link.dir, name, weak.Make(f.content)}
}

// readAt fills p if the start file has the whole range, and reports whether it did.
func (s *startPages) readAt(p []byte, off int64) bool {
	if !s.table.Has(off, int64(len(p))) {
		return false
	}
	err := s.read(p, off)
	if err != nil {
		s.files.log.Warn("cannot read a segment's startup file; reading from the store instead", "file", s.name, "err", err)
	}
	return err == nil
}

func (s *startPages) read(p []byte, off int64) error {
	if content := s.content.Value(); content != nil {
		return s.table.ReadAt(bytes.NewReader(*content), p, off)
	}
	dir, err := s.files.openDir(s.dir)
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	fd, err := sys.Open(dir, s.name, unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open the startup file: %w", err)
	}
	defer unix.Close(fd)
	return s.table.ReadAt(sys.Reader(fd), p, off)
}

// removeStaleStartFiles removes the directory's start files that have no remote segment. They
// remain after an unfinished eviction, or if the segment was removed without them.
func (s *dirScan) removeStaleStartFiles(d Dir, l dirListing) {
	for _, name := range l.starts {
		if n := l.files[name]; n == nil || !n.remote {
			s.v.startFiles.remove(d.FD, name)
		}
	}
}
