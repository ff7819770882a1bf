package tier

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/internal/sys"
	"github.com/tierfs/tierfs/marker"
)

// A scanner reads the directories of a volume into its catalog, after a start: their names and all records. It brings each name to one of
// the states that a running volume knows, and needs no store for that.
//
// With Options.Behind the volume is used meanwhile. These rules make that safe:
//
//   - Nobody uses a name in a directory before that is read: see need. Its segments become known all at once.
//   - A remote file that has names in several directories is known when all directories are, and so are these directories.
//   - Nothing is deleted from the store, and nothing else is concluded from what no record names, before all directories are read.
type scanner struct {
	v    *Volume
	ctx  context.Context
	stop context.CancelFunc
	dev  uint64

	// What there was when the volume was opened. These do not change.
	tombstoned      map[uploadKey]bool  // uploads that had a tombstone
	deletedSegments map[segmentKey]bool // segments of which an upload had a tombstone
	registered      []marker.Incarnation
	holesSince      time.Time // of the holes: zero when no broker is at work

	complete atomic.Bool    // all directories are read
	done     chan struct{}  // closed then
	work     sync.WaitGroup // the goroutine that reads them with Options.Behind

	mu              sync.Mutex // guards what follows; a leaf
	changed         *sync.Cond // of queue, reading and urgent
	queue           []queuedDir
	dirs            map[handle.Handle]*dirScan // those that are read, or being read
	reading         int
	urgent          int // somebody waits for so many of them
	unstarted       int // taken from the queue and not begun
	failed          []failedRead
	deferred        []*dirScan                  // read, and known when all are
	inUse           map[marker.Incarnation]bool // those of partitions
	holeUploads     map[uploadKey]bool          // of the records that stand beside holes
	intents         []string                    // uploads that a predecessor began, and records that stood beside nothing
	leftoverMarkers map[string]marker.Record    // the latter, by upload
	missedMarkers   bool                        // something that may hold a record was not read
}

// queuedDir is a directory that was found and is not read yet.
type queuedDir struct {
	parent handle.Handle
	name   string
}

// failedRead is a directory that could not be read, or not even opened: then it is still an unread one.
type failedRead struct {
	queuedDir
	dir handle.Handle
	err error
}

const (
	// scanParallelDirs is how many directories are read at once, and scanReaders how many records of each: a disk that has to be asked answers
	// many as fast as one.
	scanParallelDirs = 4
	scanReaders      = 16
	scanParallelMin  = 32              // fewer directories are read one after the other
	scanWait         = 2 * time.Second // how long Open waits for all of them
	// scanBackoff is after how long a directory that cannot be read is tried again.
	scanBackoff = 10 * time.Second
)

// scan fills the catalog, or begins to.
func (v *Volume) scan(ctx context.Context) error {
	s, err := newScanner(v)
	if err != nil {
		return err
	}
	v.scanner = s
	if !v.opt.Behind || v.opt.Takeover {
		defer context.AfterFunc(ctx, s.stop)()
		if err := s.readAll(); err != nil {
			return err
		}
		return s.finish()
	}
	if err := v.unlinked.load(s.mayBeOpenUnlinked, nil); err != nil { // before this life has any
		return err
	}
	return s.readRoot()
}

func newScanner(v *Volume) (*scanner, error) {
	s := &scanner{
		v: v, done: make(chan struct{}), tombstoned: map[uploadKey]bool{}, deletedSegments: map[segmentKey]bool{}, dirs: map[handle.Handle]*dirScan{},
		inUse: map[marker.Incarnation]bool{}, holeUploads: map[uploadKey]bool{}, leftoverMarkers: map[string]marker.Record{},
	}
	s.ctx, s.stop = context.WithCancel(context.Background())
	s.changed = sync.NewCond(&s.mu)
	context.AfterFunc(s.ctx, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.changed.Broadcast()
	})
	if v.opt.Takeover {
		s.holesSince = time.Now()
	}
	var st unix.Stat_t
	if err := unix.Fstat(v.root, &st); err != nil {
		return nil, fmt.Errorf("stat the backing directory: %w", err)
	}
	s.dev = st.Dev
	for inc := range v.registry.All() {
		s.registered = append(s.registered, inc)
	}
	var err error
	if s.intents, err = sys.Names(v.dirs.intents); err != nil {
		return nil, err
	}
	tombstones, err := sys.Names(v.dirs.tombstones)
	if err != nil {
		return nil, err
	}
	for _, name := range tombstones {
		if rec, err := source.ParseUpload(name); err == nil {
			s.tombstoned[keyOf(rec)] = true
			s.deletedSegments[segmentKey{rec.Incarnation, rec.Start}] = true
		}
	}
	return s, nil
}

// readRoot reads the root, once.
func (s *scanner) readRoot() error {
	h, err := handle.At(s.v.root, "")
	if err != nil {
		return fmt.Errorf("file handle of the backing directory: %w", err)
	}
	return s.read(h, false).err
}

// startBackground reads the rest of the directories in the background, if the volume is used before. It returns when all are read or scanWait is
// over: most volumes are complete from the beginning.
func (s *scanner) startBackground() {
	if s.complete.Load() {
		return
	}
	s.work.Go(s.runBackground)
	if s.v.opt.scanGate != nil {
		return
	}
	select {
	case <-s.done:
	case <-time.After(scanWait):
	}
}

// close ends the reading and waits for it.
func (s *scanner) close() {
	if s != nil {
		s.stop()
		s.work.Wait()
	}
}

// runBackground reads all directories while the volume is used.
func (s *scanner) runBackground() {
	if s.v.opt.scanGate != nil {
		select {
		case <-s.v.opt.scanGate:
		case <-s.ctx.Done():
		}
	}
	if s.v.opt.Step != nil {
		s.v.opt.Step("directories")
	}
	began := time.Now()
	for try := s.readAll; ; try = s.finish {
		err := try()
		if s.complete.Load() {
			break
		}
		if err != nil {
			s.v.log.Error("the scan of the backing directory is incomplete, so nothing is deleted from the store; retrying", "err", err)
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
	s.v.propagateTieringOff()
	s.v.log.Info("scanned all directories", "partitions", len(s.v.Partitions()), "took", time.Since(began).Round(time.Millisecond))
}

// readAll reads the root and what is in the queue until nothing is left. What cannot be read ends it, or is tried until it can be if the volume
// is used meanwhile.
func (s *scanner) readAll() error {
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
		case !s.v.opt.Behind || s.v.opt.Takeover:
			return failed[0].err
		default:
			s.retryFailed(failed)
		}
	}
}

// take waits until there is something to do, and takes it.
func (s *scanner) take() (batch []queuedDir, failed []failedRead) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.queue) == 0 && s.reading > 0 {
		s.changed.Wait()
	}
	if batch, s.queue = s.queue, nil; len(batch) == 0 {
		failed, s.failed = s.failed, nil
	}
	return batch, failed
}

// retryFailed reads directories that could not be read, after a pause.
func (s *scanner) retryFailed(failed []failedRead) {
	s.v.log.Error("cannot read some directories, and requests for them fail; retrying", "directories", len(failed), "err", failed[0].err)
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

// visitAll reads the directories, several at once where there are many.
func (s *scanner) visitAll(batch []queuedDir) {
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

// yieldToUrgent waits while somebody else waits for a directory. left is how many are still to be read of what was taken.
func (s *scanner) yieldToUrgent(unstarted int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unstarted = unstarted
	for s.urgent > 0 && s.ctx.Err() == nil {
		s.changed.Wait()
	}
}

// visit reads a directory that was found. One that is gone, or that has another name by now, was read by whoever did that.
func (s *scanner) visit(u queuedDir) {
	parent, err := s.v.openDir(u.parent)
	if errors.Is(err, unix.ESTALE) {
		return
	}
	if err != nil {
		s.fail(failedRead{queuedDir: u, err: err})
		return
	}
	defer unix.Close(parent)
	fd, err := sys.Open(parent, u.name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) {
		return
	}
	var st unix.Stat_t
	if err == nil {
		defer unix.Close(fd)
		err = unix.Fstat(fd, &st)
	}
	var h handle.Handle
	if err == nil && st.Dev == s.dev {
		h, err = handle.At(fd, "")
	}
	switch {
	case err != nil:
		s.fail(failedRead{queuedDir: u, err: fmt.Errorf("scan of %q: %w", u.name, err)})
	case h.IsZero(): // another file system: not ours
		s.mu.Lock()
		defer s.mu.Unlock()
		s.missedMarkers = true
	default:
		s.read(h, false)
	}
}

func (s *scanner) fail(f failedRead) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failed = append(s.failed, f)
}
