package fs

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/volume"
)

// Kafka reads evicted segments past the page cache. tierfs then sees each read with its offset, its size
// and its thread, that thread gets the reply's error number on every kernel, and a backfill displaces no
// pages. For that, a helper process sets O_DIRECT on Kafka's own descriptor for as long as the segment is
// not local.
//
// The switch follows an eviction, an open and a takeover by some milliseconds, and any READ or WRITE that
// arrives in the wrong mode. No result depends on it: package coldread lets a READ through the page cache
// wait where a direct one would get EAGAIN.

const (
	// switchDelay collects the files of a burst into one request.
	switchDelay = 2 * time.Millisecond
	// switchWithin is how long the helper searches for a descriptor. A process has it only after the reply
	// to its open, and the process that has opened the file need not be Kafka.
	switchWithin = 2 * time.Second
	// switchBackoff follows an error.
	switchBackoff = time.Second
)

// A switcher keeps the mode of Kafka's descriptors in line with the state of their segments.
type switcher struct {
	setDirect func(ctx context.Context, pid int, direct map[uint64]bool) (missing []uint64, err error) // may be nil
	volume    *volume.Volume
	handles   *handleTable
	wake      chan struct{} // capacity 1

	mu      sync.Mutex
	pending map[*node]time.Time // guarded by mu; until when the descriptor is searched
}

// check has the descriptors of a file switched if they need that. It does not block.
func (s *switcher) check(n *node) {
	if s.setDirect != nil && n.file != nil && n.file.Writable() {
		s.add(n, time.Now().Add(switchWithin))
	}
}

func (s *switcher) add(n *node, until time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if until.After(s.pending[n]) {
		s.pending[n] = until
	}

	select {
	case s.wake <- struct{}{}:
	default:
	}
}

func (s *switcher) take() map[*node]time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	taken := s.pending
	s.pending = map[*node]time.Time{}
	return taken
}

// run switches descriptors until ctx ends.
func (s *switcher) run(ctx context.Context) {
	for delay := switchDelay; clock.Sleep(ctx, delay); {
		select {
		case <-s.wake:
		case <-ctx.Done():
			return
		}

		// A starting broker opens segments for minutes, and each round then lists all of its descriptors.
		began := time.Now()
		ok := s.switchFiles(ctx, s.take())
		delay = max(switchDelay, 2*time.Since(began))
		if !ok {
			delay = switchBackoff
		}
	}
}

// switchFiles switches the descriptors of some files, and adds those again for which it has found none.
func (s *switcher) switchFiles(ctx context.Context, files map[*node]time.Time) (ok bool) {
	kafkas := s.volume.Cold.Kafkas()
	if len(kafkas) == 0 {
		return true
	}

	nodes, direct := map[uint64]*node{}, map[uint64]bool{}
	for n := range files {
		if inode, isOpen := s.inodeOf(n); isOpen {
			nodes[inode] = n
			direct[inode] = isRemote(n.file)
		}
	}

	for _, pid := range kafkas {
		missing, err := s.setDirect(ctx, pid, direct)
		s.volume.Cold.SetSwitchError(pid, err)
		if err != nil {
			for _, n := range nodes {
				s.check(n)
			}
			return false
		}

		for _, inode := range missing {
			if n := nodes[inode]; time.Now().Before(files[n]) {
				s.add(n, files[n])
			}
		}
	}
	return true
}

// inodeOf returns the inode number that the mount reports for a file, if that is still open for writing.
func (s *switcher) inodeOf(n *node) (inode uint64, isOpen bool) {
	if !n.file.Writable() {
		return 0, false
	}
	l, err := s.handles.descriptor(n, unix.O_PATH)
	if err != nil {
		return 0, false
	}
	defer l.release()

	var st unix.Stat_t
	err = unix.Fstat(l.fd, &st)
	return st.Ino, err == nil
}

// isRemote reports whether the reads of a file go to the store.
func isRemote(file *volume.File) bool {
	state := file.State()
	return state != volume.Local && state != volume.Uploaded
}

// isSwitched reports whether a request with the given flags of open(2) has O_DIRECT from a switcher.
func (o *openFile) isSwitched(flags uint32) bool {
	return isDirect(flags) && !isDirect(o.flags) && o.writes()
}
