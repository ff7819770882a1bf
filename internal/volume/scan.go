package volume

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume/deletion"
	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/internal/volume/reader"
	"github.com/tierfs/tierfs/internal/volume/seed"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics/alert"
)

// A Scanner reads the names and markers of all backing directories into the segment table when the
// volume is opened. It recovers each file to one of the states of [State], and does not need the
// store. See docs/internals/crash-recovery.md.
//
// With Options.Behind, the volume is used during the scan. These rules make that safe:
//
//   - No name in a directory is used before the directory is scanned (see ensureDir). All segments
//     of a directory are published at once.
//   - No file that a takeover has inherited is used before its state is known (see inherit.go).
//   - If a remote file has hard links in several directories, these directories are published only
//     after all directories are scanned.
//   - Until all directories are scanned, nothing is deleted from the store, and no conclusion is
//     drawn from the absence of a marker.
type Scanner struct {
	scanParts

	ctx  context.Context
	stop context.CancelFunc
	dev  uint64

	// These fields describe the volume at the time when it was opened, and do not change.
	tombstoned      map[uploadKey]bool  // uploads that had a tombstone
	deletedSegments map[segmentKey]bool // segments of which an upload had a tombstone
	registered      []marker.Incarnation
	holesSince      time.Time // the hole.since of the holes found; zero if no broker is running

	complete atomic.Bool     // set when all directories are scanned
	done     chan struct{}   // closed when complete is set
	stalled  context.Context // ends when the background scan first has to retry; see noteStall
	stall    context.CancelFunc
	awaited  chan struct{}  // capacity 1; signals that Wait was called
	work     sync.WaitGroup // the background goroutine of Options.Behind

	mu              sync.Mutex // guards the fields below; a leaf lock
	changed         *sync.Cond // signals changes of queue, reading and urgent
	queue           []queuedDir
	dirs            map[linux.Handle]*dirScan // directories that are scanned or being scanned
	reading         int
	urgent          int // scans in flight for which a request is waiting
	unstarted       int // directories taken from the queue whose scan has not begun
	failed          []failedRead
	deferred        []*dirScan                  // scanned, but published only when all directories are
	inUse           map[marker.Incarnation]bool // incarnations of the partitions found
	holeUploads     map[uploadKey]bool          // uploads whose marker remains at a hole
	intents         []string                    // uploads that a previous daemon began, and leftover markers
	leftoverMarkers map[string]marker.Marker    // markers without a segment file, by upload name
	// found has the base offsets of the segments. It belongs to [Volume.Resume] after the scan.
	found map[foundLog][]uint64
	// rewritten has the paths in which a new inode has replaced an uploaded segment after a hand-back. It
	// belongs to [Volume.Resume] like found.
	rewritten map[string]bool
	// missedMarkers is set if a file or directory that may contain a marker was not read.
	missedMarkers bool
}

// scanParts has the parts of the volume and the options that a Scanner uses.
type scanParts struct {
	removals             *Removals
	table                *Table
	damage               *Damage
	stamps               *Stamps
	markers              *markerSteps
	references           *referenceFinder
	compaction           *compactionTracker
	disk                 *disk.Disk
	reader               *reader.Reader
	startFiles           *reader.StartFiles
	tracker              *seed.Tracker
	registry             *backing.Registry
	deletions            *deletion.Queue
	unlinked             *unlinkedFiles
	background           bool
	takeover             bool
	handedBack           bool
	scanGate             <-chan struct{}
	takeoverCompareLimit int64
	log                  *slog.Logger
}

// A queuedDir is a directory that was found but is not scanned yet.
type queuedDir struct {
	parent linux.Handle
	name   string
}

// A failedRead is a directory whose scan has failed. If the directory could not even be opened, dir
// is zero and queuedDir identifies it.
type failedRead struct {
	queuedDir
	dir linux.Handle
	err error
}

const (
	// scanParallelDirs is the number of directories that are scanned in parallel, and scanReaders
	// the number of markers that are read in parallel in each. With a cold page cache, a disk
	// serves many concurrent reads as fast as one.
	scanParallelDirs = 4
	scanReaders      = 16
	scanParallelMin  = 32              // smaller batches of directories are scanned sequentially
	scanWait         = 2 * time.Second // how long Open waits for a background scan
	// scanBackoff is the delay before a failed scan of a directory is retried.
	scanBackoff = 10 * time.Second
)

// scan builds the segment table. With Options.Behind, it scans only the root and leaves the rest to
// startBackground.
func (s *Scanner) scan(ctx context.Context) error {
	if err := s.prepare(); err != nil {
		return err
	}
	// The marker of a retained inode may be in any directory, and unlinked.load cannot run while the
	// broker unlinks files. Such an inode is rare.
	if s.takeover && s.unlinked.mayHaveLinks() {
		s.background = false
	}
	if !s.background {
		defer context.AfterFunc(ctx, s.stop)()
		if err := s.readAll(); err != nil {
			return err
		}
		return s.finish()
	}
	// before this daemon adds links of its own
	if err := s.unlinked.load(s.mayBeOpenUnlinked, nil); err != nil {
		return err
	}
	return s.readRoot()
}

// prepare records the state of the volume before the scan changes anything.
func (s *Scanner) prepare() error {
	s.done = make(chan struct{})
	s.awaited = make(chan struct{}, 1)
	s.tombstoned = map[uploadKey]bool{}
	s.deletedSegments = map[segmentKey]bool{}
	s.init(context.Background())
	context.AfterFunc(s.ctx, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.changed.Broadcast()
	})
	if s.takeover {
		s.holesSince = time.Now()
	}
	var st unix.Stat_t
	if err := unix.Fstat(s.disk.Root, &st); err != nil {
		return fmt.Errorf("stat the backing directory: %w", err)
	}
	s.dev = st.Dev
	for inc := range s.registry.All() {
		s.registered = append(s.registered, inc)
	}
	var err error
	s.intents, err = linux.Names(s.disk.Intents)
	if err != nil {
		return err
	}
	tombstones, err := linux.Names(s.disk.Tombstones)
	if err != nil {
		return err
	}
	for _, name := range tombstones {
		if rec, err := backing.ParseUpload(name); err == nil {
			s.tombstoned[keyOf(rec)] = true
			s.deletedSegments[segmentKey{rec.Incarnation, rec.Start}] = true
		}
	}
	return nil
}

// init prepares the state that the scans of directories share. They end with ctx.
func (s *Scanner) init(ctx context.Context) {
	s.dirs = map[linux.Handle]*dirScan{}
	s.inUse = map[marker.Incarnation]bool{}
	s.found = map[foundLog][]uint64{}
	s.rewritten = map[string]bool{}
	s.holeUploads = map[uploadKey]bool{}
	s.leftoverMarkers = map[string]marker.Marker{}
	s.ctx, s.stop = context.WithCancel(ctx)
	s.stalled, s.stall = context.WithCancel(s.ctx)
	s.changed = sync.NewCond(&s.mu)
}

// readRoot scans the root directory, unless it is already scanned.
func (s *Scanner) readRoot() error {
	h, err := linux.HandleAt(s.disk.Root, "")
	if err != nil {
		return fmt.Errorf("file handle of the backing directory: %w", err)
	}
	return s.read(h, false).err
}

// startBackground scans the remaining directories in the background, if there are any. It returns
// when the scan is complete or after scanWait, so most volumes are complete when Open returns. At
// a takeover it returns at once, because the broker is waiting.
func (s *Scanner) startBackground() {
	if s.complete.Load() {
		return
	}
	s.work.Go(s.runBackground)
	if s.scanGate != nil || s.takeover {
		return
	}
	s.WaitBriefly()
}

// close cancels the scan and waits for it to end. The scan need not have begun.
func (s *Scanner) close() {
	if s.stop != nil {
		s.stop()
		s.work.Wait()
	}
}

// runBackground scans all directories while the volume is in use, and retries after errors.
func (s *Scanner) runBackground() {
	if s.scanGate != nil {
		select {
		case <-s.scanGate:
		case <-s.ctx.Done():
		}
	}
	if s.takeover { // leave the CPUs and the table's lock to the takeover until the mount serves
		select {
		case <-s.awaited:
		case <-time.After(scanWait):
		case <-s.ctx.Done():
		}
	}
	s.disk.Notify("directories")
	began := time.Now()
	for try := s.readAll; ; try = s.finish {
		err := try()
		if s.complete.Load() {
			break
		}
		if err != nil {
			s.log.Error("the scan of the backing directory is incomplete, so nothing is deleted from the store; retrying", "err", err, alert.Ongoing("scan"))
			s.noteStall()
			select {
			case <-s.ctx.Done():
				return
			case <-time.After(scanBackoff):
			}
		}
		if s.ctx.Err() != nil {
			return
		}
	}
	alert.Clear(s.log, "scan")
	s.table.propagateTieringOff()
	s.log.Info("scanned all directories", "partitions", len(s.table.Partitions()), "took", time.Since(began).Round(time.Millisecond))
}

// readAll scans the root and then the queued directories, until none is left. If a directory cannot
// be read, a background scan retries until it succeeds, and any other scan returns the error.
func (s *Scanner) readAll() error {
	if err := s.readRoot(); err != nil {
		return err
	}
	for {
		batch, failed := s.take()
		switch {
		case s.ctx.Err() != nil:
			return s.ctx.Err()
		case len(batch) > 0:
			s.visitAll(batch)
		case len(failed) == 0:
			return nil
		case !s.background:
			return failed[0].err
		default:
			s.retryFailed(failed)
		}
	}
}

// take waits until directories are queued or no scan is in flight. It takes the queued directories,
// or the failed ones if the queue is empty.
func (s *Scanner) take() (batch []queuedDir, failed []failedRead) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.queue) == 0 && s.reading > 0 {
		s.changed.Wait()
	}
	batch, s.queue = s.queue, nil
	if len(batch) == 0 {
		failed, s.failed = s.failed, nil
	}
	return batch, failed
}

// retryFailed waits for scanBackoff, and then scans the failed directories again.
func (s *Scanner) retryFailed(failed []failedRead) {
	s.log.Error("cannot read some directories, and requests for them fail; retrying", "directories", len(failed), "err", failed[0].err, alert.Ongoing("scan"))
	s.noteStall()
	select {
	case <-s.ctx.Done():
	case <-time.After(scanBackoff):
	}
	for _, f := range failed {
		if f.dir.IsZero() {
			s.visit(f.queuedDir)
		} else {
			s.read(f.dir, false)
		}
	}
}

// visitAll scans a batch of directories, in parallel if the batch is large.
func (s *Scanner) visitAll(batch []queuedDir) {
	var g errgroup.Group
	g.SetLimit(scanParallelDirs)
	for i, u := range batch {
		s.yieldToUrgent(len(batch) - i)
		if s.ctx.Err() != nil {
			break
		}
		if len(batch) < scanParallelMin {
			s.visit(u)
			continue
		}
		g.Go(func() error { s.visit(u); return nil })
	}
	_ = g.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unstarted = 0
}

// yieldToUrgent waits while a request is waiting for the scan of a directory. unstarted is the
// number of directories that remain in the current batch.
func (s *Scanner) yieldToUrgent(unstarted int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unstarted = unstarted
	for s.urgent > 0 && s.ctx.Err() == nil {
		s.changed.Wait()
	}
}

// visit scans a queued directory. It skips a directory that has been removed or renamed, because
// that operation has already scanned it.
func (s *Scanner) visit(u queuedDir) {
	parent, err := s.disk.OpenDir(u.parent)
	if errors.Is(err, unix.ESTALE) {
		return
	}
	if err != nil {
		s.fail(failedRead{queuedDir: u, err: err})
		return
	}
	defer unix.Close(parent)
	fd, err := linux.Open(parent, u.name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) {
		return
	}
	var st unix.Stat_t
	if err == nil {
		defer unix.Close(fd)
		err = unix.Fstat(fd, &st)
	}
	var h linux.Handle
	if err == nil && st.Dev == s.dev {
		h, err = linux.HandleAt(fd, "")
	}
	switch {
	case err != nil:
		s.fail(failedRead{queuedDir: u, err: fmt.Errorf("scan of %q: %w", u.name, err)})
	case h.IsZero(): // the mount point of another file system
		s.mu.Lock()
		defer s.mu.Unlock()
		s.missedMarkers = true
	default:
		s.read(h, false)
	}
}

func (s *Scanner) fail(f failedRead) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failed = append(s.failed, f)
}
