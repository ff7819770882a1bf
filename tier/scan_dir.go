package tier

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

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/internal/sys"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/segment"
)

// dirScan reads one directory.
type dirScan struct {
	*scanner
	dir       handle.Handle
	ready     chan struct{} // closed when its names may be used, or it could not be read
	err       error         // why it could not, once ready is closed
	published bool          // guarded by scanner.mu: its segments are known to everybody

	hasSubdirs      bool                 // it has directories
	hasOutsideLinks bool                 // a remote file in it may have names elsewhere
	format          source.FormatVersion // that its records need
	referenced      map[uploadKey]bool
	// linkedFiles are remote ones with several names.
	linkedFiles []linkedFile
	unmarked    []unmarked
	leftovers   []leftover // records beside nothing
}

type leftover struct {
	dir  handle.Handle
	name string
	rec  marker.Record
}

type unmarked struct {
	dir        handle.Handle
	path, name string
	cause      error
}

// backingNames of one visible file below.
type backingNames struct {
	local, remote, uploaded bool
	found                   *foundMarker // of the remote one, if it was read and is valid
}

type linkedFile struct {
	*File
	nlink uint64 // names
}

// foundMarker is a marker with what is known of its inode.
type foundMarker struct {
	rec    marker.Record
	handle handle.Handle
	links  uint64
}

// scanEntries reads the directory's names and records.
func (s *dirScan) scanEntries(d Dir, path string) error {
	if err := s.ctx.Err(); err != nil {
		return err
	}
	entries, err := sys.Entries(d.FD)
	if err != nil {
		return fmt.Errorf("scan of %q: %w", path, err)
	}
	l := s.classify(d, path, entries)
	// The names seen may have been made by a process that died before it made
	// them durable; what is built on them must not outlive them.
	switch {
	case l.hidden && l.temporary:
		err = durable.SweepTemp(d.FD)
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
	s.findHoles(d, path, source.FileNames(entries))
	if err := s.moveLeftoversToIntents(d); err != nil {
		return err
	}
	s.removeStaleStartFiles(d, l)
	if s.hasOutsideLinks {
		return nil
	}
	return s.recoverUnmarked()
}

// dirListing are the names of a directory by what they mean.
type dirListing struct {
	files  map[string]*backingNames // by their visible names
	others []string                 // that end as a marker's does, and may be anybody's
	starts []string                 // segments that have a start file
	// hidden: there are names of tierfs' own. temporary: one of a file that was being written.
	hidden, temporary bool
}

// classify sorts the names, and puts the directories among them into the queue.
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
			if !source.Reserved(d.FD, path == "", name) {
				dirs = append(dirs, queuedDir{d.Handle, name})
			}
		case !e.Type().IsRegular():
		case source.Reserved(d.FD, path == "", name):
			if vis, ok := source.VisibleOfRemote(name); ok {
				of(vis).remote = true
			} else if vis, ok := source.VisibleOfUploaded(name); ok {
				of(vis).uploaded = true
			}
			if segment, ok := source.SegmentOfStart(name); ok {
				l.starts = append(l.starts, segment)
			}
			l.hidden = true
			s.inspectHidden(d.FD, name)
		case strings.HasSuffix(name, source.RemoteSuffix):
			l.others = append(l.others, name)
		default:
			if _, _, ok := segment.ParseStem(name); ok || s.disqualifies(name) {
				of(name).local = true
			}
		}
	}
	s.enqueue(dirs)
	return l
}

// enqueue puts the directories of this one into the queue.
func (s *dirScan) enqueue(dirs []queuedDir) {
	s.hasSubdirs = len(dirs) > 0
	s.mu.Lock()
	defer s.mu.Unlock()
	s.queue = append(s.queue, dirs...)
}

// addPossibleLinks notes those of the files that may be further names of a segment which was being
// brought back: the record of that stands beside one of its names only.
func (s *dirScan) addPossibleLinks(d Dir, path string, files []string) error {
	for _, backing := range files {
		name := strings.TrimSuffix(backing, source.RemoteSuffix)
		var st, own unix.Stat_t
		if sys.Stat(d.FD, backing, &st) != nil || st.Nlink < 2 || sys.Stat(d.FD, name, &own) == nil {
			continue
		}
		s.hasOutsideLinks = true
		s.unmarked = append(s.unmarked, unmarked{d.Handle, path, name, errors.New("not a marker")})
	}
	return nil
}

// inspectHidden looks at a file that tierfs keeps beside the broker's.
func (s *dirScan) inspectHidden(dir int, name string) {
	missed, inc := strings.HasPrefix(name, source.TwinPrefix), marker.Incarnation{}
	if name == source.PartitionFile {
		state, err := source.ReadPartition(dir)
		missed, inc = err != nil, state.ID()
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
	rules := s.v.Broker()
	return rules != nil && rules.Disqualifies(name) != ""
}

// recoverFiles enters the directory's files into the catalog, in order: that is how the catalog keeps segments.
func (s *dirScan) recoverFiles(d Dir, path string, files map[string]*backingNames) error {
	s.readMarkers(d, files)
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
		f.mu.RLock()
		s.hasOutsideLinks = s.hasOutsideLinks || uint64(len(f.links)) < f.nlink
		f.mu.RUnlock()
	}
	return nil
}

// isSidecar reports whether a name is that of a file beside a segment, such as its
// index, of which nothing is known before the broker looks it up.
func (s *dirScan) isSidecar(name string, n backingNames) bool {
	rules := s.v.Broker()
	if rules == nil || !n.local || n.remote || n.uploaded {
		return false
	}
	_, suffix, ok := segment.ParseStem(name)
	return ok && slices.Contains(rules.SideSuffixes(), suffix)
}

// readMarkers reads the records of a directory's remote segments. What cannot be
// read is looked at again, when it is that file's turn.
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
				files[of[i]].found = readInodeMarker(d.FD, source.RemoteName(of[i]))
			}
		})
	}
	readers.Wait()
}

// readInodeMarker reads a marker; nil if it is none.
func readInodeMarker(dir int, name string) *foundMarker {
	fd, err := sys.Open(dir, name, unix.O_RDONLY|unix.O_NONBLOCK|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	if unix.Fstat(fd, &st) != nil || st.Size != marker.Size || st.Mode&unix.S_IFMT != unix.S_IFREG {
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
	h, err := handle.At(fd, "")
	if err != nil {
		return nil
	}
	return &foundMarker{rec, h, uint64(st.Nlink)}
}
