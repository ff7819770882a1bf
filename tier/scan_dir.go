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
	dir   handle.Handle
	ready chan struct{} // closed when its names may be used, or it could not be read
	err   error         // why it could not, once ready is closed
	known bool          // guarded by scanner.mu: its segments are known to everybody

	parent bool                 // it has directories
	linked bool                 // a remote file in it may have names elsewhere
	form   source.FormatVersion // that its records need
	live   map[uploadKey]bool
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

// names of one visible file below.
type names struct {
	local, remote, uploaded bool
	found                   *foundRecord // of the remote one, if it was read and is valid
}

type linkedFile struct {
	*File
	all uint64 // names
}

// foundRecord is a marker with what is known of its inode.
type foundRecord struct {
	rec    marker.Record
	handle handle.Handle
	links  uint64
}

// names reads the directory's names and records.
func (s *dirScan) names(d Dir, path string) error {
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
	if err := s.files(d, path, l.files); err != nil {
		return err
	}
	if err := s.links(d, path, l.others); err != nil {
		return err
	}
	s.findHoles(d, path, source.FileNames(entries))
	if err := s.setLeftoversAside(d); err != nil {
		return err
	}
	s.dropStarts(d, l)
	if s.linked {
		return nil
	}
	return s.decideUnmarked()
}

// classified are the names of a directory by what they mean.
type classified struct {
	files  map[string]*names // by their visible names
	others []string          // that end as a marker's does, and may be anybody's
	starts []string          // segments that have a start file
	// hidden: there are names of tierfs' own. temporary: one of a file that was being written.
	hidden, temporary bool
}

// classify sorts the names, and puts the directories among them into the queue.
func (s *dirScan) classify(d Dir, path string, entries []fs.DirEntry) classified {
	l := classified{files: map[string]*names{}}
	of := func(name string) *names {
		if l.files[name] == nil {
			l.files[name] = &names{}
		}
		return l.files[name]
	}
	var dirs []unread
	for _, e := range entries {
		name := e.Name()
		l.temporary = l.temporary || durable.IsTemp(name)
		switch {
		case e.IsDir():
			if !source.Reserved(d.FD, path == "", name) {
				dirs = append(dirs, unread{d.Handle, name})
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
			s.hidden(d.FD, name)
		case strings.HasSuffix(name, source.RemoteSuffix):
			l.others = append(l.others, name)
		default:
			if _, _, ok := segment.ParseStem(name); ok || s.disqualifies(name) {
				of(name).local = true
			}
		}
	}
	s.found(dirs)
	return l
}

// found puts the directories of this one into the queue.
func (s *dirScan) found(dirs []unread) {
	s.parent = len(dirs) > 0
	s.mu.Lock()
	defer s.mu.Unlock()
	s.queue = append(s.queue, dirs...)
}

// links notes those of the files that may be further names of a segment which was being
// brought back: the record of that stands beside one of its names only.
func (s *dirScan) links(d Dir, path string, files []string) error {
	for _, below := range files {
		name := strings.TrimSuffix(below, source.RemoteSuffix)
		var st, own unix.Stat_t
		if sys.Stat(d.FD, below, &st) != nil || st.Nlink < 2 || sys.Stat(d.FD, name, &own) == nil {
			continue
		}
		s.linked = true
		s.unmarked = append(s.unmarked, unmarked{d.Handle, path, name, errors.New("not a marker")})
	}
	return nil
}

// hidden looks at a file that tierfs keeps beside the broker's.
func (s *dirScan) hidden(dir int, name string) {
	blind, inc := strings.HasPrefix(name, source.TwinPrefix), marker.Incarnation{}
	if name == source.PartitionFile {
		state, err := source.ReadPartition(dir)
		blind, inc = err != nil, state.ID()
	}
	if !blind && inc.IsZero() {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.blind = s.blind || blind
	if !inc.IsZero() {
		s.minted[inc] = true
	}
}

func (s *dirScan) disqualifies(name string) bool {
	rules := s.v.Broker()
	return rules != nil && rules.Disqualifies(name) != ""
}

// files enters the directory's files into the catalog, in order: that is how the catalog keeps segments.
func (s *dirScan) files(d Dir, path string, files map[string]*names) error {
	s.readRecords(d, files)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		n := *files[name]
		if err := s.ctx.Err(); err != nil {
			return err
		}
		if s.plain(name, n) {
			continue
		}
		if err := s.file(d, path, name, n); err != nil {
			return fmt.Errorf("%s: %w", join(path, name), err)
		}
	}
	for _, f := range s.linkedFiles {
		f.mu.RLock()
		s.linked = s.linked || uint64(len(f.links)) < f.all
		f.mu.RUnlock()
	}
	return nil
}

// plain reports whether a name is that of a file beside a segment, such as its
// index, of which nothing is known before the broker looks it up.
func (s *dirScan) plain(name string, n names) bool {
	rules := s.v.Broker()
	if rules == nil || !n.local || n.remote || n.uploaded {
		return false
	}
	_, suffix, ok := segment.ParseStem(name)
	return ok && slices.Contains(rules.SideSuffixes(), suffix)
}

// readRecords reads the records of a directory's remote segments. What cannot be
// read is looked at again, when it is that file's turn.
func (s *dirScan) readRecords(d Dir, files map[string]*names) {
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
				files[of[i]].found = findRecord(d.FD, source.RemoteName(of[i]))
			}
		})
	}
	readers.Wait()
}

// findRecord reads a marker; nil if it is none.
func findRecord(dir int, name string) *foundRecord {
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
	return &foundRecord{rec, h, uint64(st.Nlink)}
}
