package volume

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/marker"
)

// A dirScan is the scan of one directory.
type dirScan struct {
	*Scanner
	dir        linux.Handle
	ready      chan struct{} // closed when the directory is published, or its scan has failed
	err        error         // why the scan has failed; valid once ready is closed
	published  bool          // set when the segments are visible to other code; guarded by Scanner.mu
	identified bool          // noteStall has visited the directory; guarded by Scanner.mu

	lastSegment     string // the name of the segment with the highest base offset
	hasSubdirs      bool   // set if the directory has subdirectories
	hasOutsideLinks bool   // set if a remote file may have hard links in other directories
	referenced      map[uploadKey]bool
	incarnations    []marker.Incarnation // of the referenced uploads
	// linkedFiles are the remote files with more than one hard link.
	linkedFiles []linkedFile
	unmarked    []unmarked
	leftovers   []leftover // markers without a segment file
}

type leftover struct {
	dir  linux.Handle
	name string
	rec  marker.Marker
}

type unmarked struct {
	dir        linux.Handle
	path, name string
	cause      error
}

// backingNames records which backing files exist for one visible name.
type backingNames struct {
	local, remote, uploaded bool
	found                   *foundMarker // the marker in N.remote, if it was read and is valid
}

type linkedFile struct {
	*File
	nlink uint64 // number of hard links
}

// A foundMarker is the marker in an N.remote, with the handle and link count of the inode.
type foundMarker struct {
	rec    marker.Marker
	handle linux.Handle
	links  uint64
}

// scanEntries reads the directory's names and markers, and recovers the state of each file.
func (s *dirScan) scanEntries(d Dir, path string) error {
	if err := s.ctx.Err(); err != nil {
		return err
	}
	entries, err := linux.Entries(d.FD)
	if err != nil {
		return fmt.Errorf("scan of %q: %w", path, err)
	}
	l := s.classify(d, path, entries)
	// The previous daemon may have died before it made these names durable. Sync them now, so that
	// no later step that depends on them can survive a crash without them.
	switch {
	case l.hidden && l.temporary:
		err = durable.RemoveTemp(d.FD)
	case l.hidden:
		err = durable.SyncDir(d.FD)
	}
	if err != nil {
		return err
	}
	if err := s.recoverFiles(d, path, l.files); err != nil {
		return err
	}
	if err := s.addPossibleLinks(d, path, l.others); err != nil {
		return err
	}
	starts := append(baseOffsets(l.files), s.recoverMissing(d, path)...)
	slices.Sort(starts)
	s.noteFound(d, path, starts)
	s.keepLeftovers(d, path, starts)
	s.findUnmountedRemovals(d, starts)
	s.findHoles(d, path, backing.FileNames(entries))
	if err := s.moveLeftoversToIntents(d); err != nil {
		return err
	}
	s.removeStaleStartFiles(d, l)
	if s.hasOutsideLinks {
		return nil
	}
	return s.recoverUnmarked()
}

// A dirListing has the names of a directory, grouped by their meaning.
type dirListing struct {
	files  map[string]*backingNames // by visible name
	others []string                 // names that end in .remote but may not be tierfs' own
	starts []string                 // segments that have a start file
	// hidden is set if the directory has any of tierfs' own files, and temporary if it has a
	// temporary file from an unfinished write.
	hidden, temporary bool
}

// classify groups the directory's entries, and queues its subdirectories.
func (s *dirScan) classify(d Dir, path string, entries []fs.DirEntry) dirListing {
	l := dirListing{files: map[string]*backingNames{}}
	of := func(name string) *backingNames {
		if l.files[name] == nil {
			l.files[name] = &backingNames{}
		}
		return l.files[name]
	}
	var dirs []queuedDir
	for _, e := range entries {
		name := e.Name()
		l.temporary = l.temporary || durable.IsTemp(name)
		switch {
		case e.IsDir():
			if !backing.Reserved(d.FD, path == "", name) {
				dirs = append(dirs, queuedDir{d.Handle, name})
			}
		case !e.Type().IsRegular():
		case backing.Reserved(d.FD, path == "", name):
			if vis, ok := backing.VisibleOfRemote(name); ok {
				of(vis).remote = true
			} else if vis, ok := backing.VisibleOfUploaded(name); ok {
				of(vis).uploaded = true
			}
			if segment, ok := backing.SegmentOfStart(name); ok {
				l.starts = append(l.starts, segment)
			}
			l.hidden = true
			s.inspectHidden(d.FD, name)
		case strings.HasSuffix(name, backing.RemoteSuffix):
			l.others = append(l.others, name)
		default:
			if _, _, ok := segment.ParseBaseOffset(name); ok || s.disqualifies(name) {
				of(name).local = true
			}
		}
	}
	s.enqueue(dirs)
	return l
}

// enqueue adds the subdirectories to the scanner's queue.
func (s *dirScan) enqueue(dirs []queuedDir) {
	s.hasSubdirs = len(dirs) > 0
	s.mu.Lock()
	defer s.mu.Unlock()
	s.queue = append(s.queue, dirs...)
}

// addPossibleLinks records the files that may be additional hard links of a segment whose
// rehydration was interrupted. Only one link of such a segment has an N.uploaded.
func (s *dirScan) addPossibleLinks(d Dir, path string, files []string) error {
	for _, backingName := range files {
		name := strings.TrimSuffix(backingName, backing.RemoteSuffix)
		var st, own unix.Stat_t
		if linux.Stat(d.FD, backingName, &st) != nil || st.Nlink < 2 || linux.Stat(d.FD, name, &own) == nil {
			continue
		}
		s.hasOutsideLinks = true
		s.unmarked = append(s.unmarked, unmarked{d.Handle, path, name, errors.New("not a marker")})
	}
	return nil
}

// inspectHidden examines one of tierfs' own files. It records the partition's incarnation, and
// whether the file may hide a marker from the scan.
func (s *dirScan) inspectHidden(dir int, name string) {
	missed := strings.HasPrefix(name, backing.TwinPrefix)
	inc := marker.Incarnation{}
	if name == backing.PartitionFile {
		state, err := backing.ReadPartition(dir)
		missed = err != nil
		inc = state.ID()
	}
	if !missed && inc.IsZero() {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.missedMarkers = s.missedMarkers || missed
	if !inc.IsZero() {
		s.inUse[inc] = true
	}
}

func (s *dirScan) disqualifies(name string) bool {
	rules := s.table.Broker()
	return rules != nil && rules.Disqualifies(name) != ""
}

// recoverFiles adds the directory's files to the segment table. It does so in sorted order, which
// is the order in which the segment table stores segments.
func (s *dirScan) recoverFiles(d Dir, path string, files map[string]*backingNames) error {
	s.readMarkers(d, files)
	for name, n := range files {
		if _, isSegment := backing.SegmentBaseOffset(name); isSegment && (n.local || n.remote) {
			s.lastSegment = max(s.lastSegment, name)
		}
	}

	for _, name := range slices.Sorted(maps.Keys(files)) {
		n := *files[name]
		if err := s.ctx.Err(); err != nil {
			return err
		}
		if s.isSidecar(name, n) {
			continue
		}
		if err := s.recoverFile(d, path, name, n); err != nil {
			return fmt.Errorf("%s: %w", join(path, name), err)
		}
	}
	for _, f := range s.linkedFiles {
		links := f.snapshot().links
		s.hasOutsideLinks = s.hasOutsideLinks || uint64(links) < f.nlink
	}
	return nil
}

// isSidecar reports whether a name is a plain sidecar file, such as an index. The segment table
// does not track such a file until the broker looks it up.
func (s *dirScan) isSidecar(name string, n backingNames) bool {
	rules := s.table.Broker()
	if rules == nil || !n.local || n.remote || n.uploaded {
		return false
	}
	_, suffix, ok := segment.ParseBaseOffset(name)
	return ok && slices.Contains(rules.SidecarSuffixes(), suffix)
}

// readMarkers reads the markers of the directory's remote segments in parallel. If a marker cannot
// be read, recoverRemote tries again.
func (s *dirScan) readMarkers(d Dir, files map[string]*backingNames) {
	var of []string
	for name, n := range files {
		if n.remote {
			of = append(of, name)
		}
	}
	slices.Sort(of)
	var next atomic.Int64
	var readers sync.WaitGroup
	for range min(scanReaders, len(of)) {
		readers.Go(func() {
			for i := next.Add(1) - 1; int(i) < len(of) && s.ctx.Err() == nil; i = next.Add(1) - 1 {
				files[of[i]].found = readInodeMarker(d.FD, backing.RemoteName(of[i]))
			}
		})
	}
	readers.Wait()
}

// readInodeMarker reads the marker in an N.remote. It returns nil if the file is unreadable or is
// not a valid marker.
func readInodeMarker(dir int, name string) *foundMarker {
	fd, err := linux.Open(dir, name, unix.O_RDONLY|unix.O_NONBLOCK|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	if unix.Fstat(fd, &st) != nil || st.Size != marker.Size {
		return nil
	}
	var b [marker.Size]byte
	if n, err := unix.Pread(fd, b[:], 0); err != nil || n != len(b) {
		return nil
	}
	rec, err := marker.Parse(b[:])
	if err != nil {
		return nil
	}
	h, err := linux.HandleAt(fd, "")
	if err != nil {
		return nil
	}
	return &foundMarker{rec, h, uint64(st.Nlink)}
}

// removeStaleStartFiles removes the directory's start files that have no remote segment. They
// remain after an unfinished eviction, or if the segment was removed without them.
func (s *dirScan) removeStaleStartFiles(d Dir, l dirListing) {
	for _, name := range l.starts {
		if n := l.files[name]; n == nil || !n.remote {
			s.startFiles.Remove(d.FD, name)
		}
	}
}
