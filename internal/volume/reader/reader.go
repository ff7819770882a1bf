package reader

import (
	"log/slog"
	"sync"
	"sync/atomic"

	"golang.org/x/time/rate"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/coldread"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/marker"
)

// Options configure a Reader.
type Options struct {
	Disk     *disk.Disk
	Registry *backing.Registry
	Store    *bucket.Bucket    // if nil, every read fails
	Cache    *chunkcache.Cache // nil if and only if Store is nil
	Tables   *remote.Tables
	Group    *share.Group
	Cold     *coldread.Policy

	// Broker returns nil while the layout is unknown.
	Broker func() *layout.Broker
	// TopicOf returns the topic of a partition directory, as a label for metrics.
	TopicOf func(dir linux.Handle) string
	Log     *slog.Logger
}

// A Reader reads the remote segments of one volume. Its methods may be called in parallel.
type Reader struct {
	StartFiles *StartFiles

	opt    Options
	recent recentObjects
	// rebuildFailed maps the key of a damaged segment to the time at which rebuilding its block
	// checksums last failed.
	rebuildFailed sync.Map
}

// New returns the Reader of a volume.
func New(opt Options) *Reader {
	startFiles := &StartFiles{
		disk: opt.Disk, broker: opt.Broker, log: opt.Log, noIndexLog: rate.Sometimes{Interval: noIndexInterval},
	}
	return &Reader{opt: opt, StartFiles: startFiles}
}

// File is the inode of a remote segment, as far as a Reader needs it. The Reader calls it with no
// lock held.
type File interface {
	// State returns the same State at each call.
	State() *State
	// Suspect reports that a read of the segment with the marker rec has failed because of the
	// upload from. badBytes is set if the data failed verification.
	Suspect(rec, from marker.Marker, badBytes bool)
	// Prefetch relates the upload rec to the segments around it.
	Prefetch(rec marker.Marker, at Sidecars) Prefetch
}

// Prefetch has the functions that predict further reads from a read of one segment.
type Prefetch struct {
	Next      func() (chunkcache.Object, bool) // the object of the following segment
	Following func() int64                     // the size of the following remote segments
	Backfill  func() bool                      // reports whether a reader of the segment is far behind

	// These are nil if nothing is prefetched in other partitions.
	Predict  func(off int64) []chunkcache.PrefetchTarget
	IsOldest func(off int64) bool
	OnRead   func()
}

// State is what the Reader knows about one file. The zero value is ready to use.
type State struct {
	// Cold is the cold read policy's state for the file.
	Cold coldread.Segment
	// SuspectIndex is the id of the upload for which the local index is no longer used, or 0.
	SuspectIndex atomic.Uint64

	// unindexed is the id of the upload that is read without any index, or 0.
	unindexed atomic.Uint64
	// object caches the description of the object that the last read used.
	object atomic.Pointer[object]
	// fallback is the copy that reads use after the marker's upload has failed, or nil.
	fallback atomic.Pointer[fallback]
}

// Invalidate discards the cached description of the file's object. It must be called after the
// segment's start file has changed.
func (s *State) Invalidate() { s.object.Store(nil) }

// A Segment is a remote segment at the time of one read.
type Segment struct {
	File     File
	Marker   marker.Marker
	Sidecars Sidecars
}

// Sidecars is the name of a remote segment next to which its sidecar files are found.
type Sidecars struct {
	Dir  linux.Handle
	Name string
	OK   bool // set if the segment has a name, and its sidecar files may be used
}

// matches reports whether the sidecar files at this location belong to the marker's upload. A
// segment that was renamed to another base offset has no index next to it, or that of another
// segment.
func (b Sidecars) matches(rec marker.Marker) bool {
	start, _, ok := segment.ParseBaseOffset(b.Name)
	return b.OK && ok && start == rec.Start
}

// trustedFor returns the segment with Sidecars.OK cleared, unless reads of the upload from may use
// the local sidecar files.
func (s Segment) trustedFor(from marker.Marker) Segment {
	s.Sidecars.OK = s.Sidecars.matches(from) && s.File.State().SuspectIndex.Load() != uint64(from.UploadID)
	return s
}
