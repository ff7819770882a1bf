package volume

import (
	"context"
	"errors"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
)

// ensureDir returns when a directory is scanned and published, and scans it if necessary. It must
// be called before a name in the directory is used. Once the scan is complete, it costs one atomic
// load.
func (s *Scanner) ensureDir(d Dir) error {
	if s.complete.Load() {
		return nil
	}
	r := s.read(d.Handle, true)
	select {
	case <-r.ready:
		return internalError(r.err)
	case <-s.ctx.Done():
		return s.ctx.Err()
	}
}

// ensureSubdir is ensureDir for the subdirectory of d with the given name. It does nothing if the
// name is not a directory.
func (s *Scanner) ensureSubdir(d Dir, name string) error {
	if s.complete.Load() {
		return nil
	}
	sub, found, err := dirAt(d, name)
	if !found || err != nil {
		return err
	}
	return s.ensureDir(sub)
}

// ensureTree is ensureSubdir for a directory that is about to be renamed, along with everything
// under it. If the directory has subdirectories, it waits for the whole scan.
func (s *Scanner) ensureTree(d Dir, name string) error {
	if s.complete.Load() {
		return nil
	}
	sub, found, err := dirAt(d, name)
	if !found || err != nil {
		return err
	}
	if err := s.ensureDir(sub); err != nil {
		return err
	}
	s.mu.Lock()
	r := s.dirs[sub.Handle]
	s.mu.Unlock()
	if r == nil || !r.hasSubdirs {
		return nil
	}
	return s.Wait(s.ctx)
}

// dirAt looks up a subdirectory of d. The result has a handle but no open descriptor, which is
// enough for ensureDir.
func dirAt(d Dir, name string) (sub Dir, found bool, err error) {
	fd, err := linux.Open(d.FD, name, unix.O_PATH|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return Dir{}, false, nil // the caller's own operation will hit the same error
	}
	defer unix.Close(fd)
	sub.FD = -1
	sub.Handle, err = linux.HandleAt(fd, "")
	return sub, err == nil, err
}

// Wait waits until the segment table has all partitions. With Options.Behind, some are missing for
// a while after Open. A caller must wait before it concludes anything from a missing entry.
func (s *Scanner) Wait(ctx context.Context) error {
	if s.complete.Load() {
		return nil
	}
	select {
	case s.awaited <- struct{}{}:
	default:
	}

	select {
	case <-s.done:
		return nil
	case <-s.ctx.Done():
		return s.ctx.Err()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// WaitBriefly is Wait for a caller that also works with an incomplete segment table.
func (s *Scanner) WaitBriefly() {
	ctx, cancel := context.WithTimeout(s.ctx, scanWait)
	defer cancel()
	_ = s.Wait(ctx)
}

// Remaining returns the number of known directories that are not scanned yet. It is 0 only when the
// segment table is complete.
func (s *Scanner) Remaining() int {
	if s.complete.Load() {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return max(len(s.queue)+s.unstarted+s.reading+len(s.failed)+len(s.deferred), 1)
}

// isUnpublished reports whether a directory's scan has begun but is not published yet. Its
// partition must stay invisible until then.
func (s *Scanner) isUnpublished(dir linux.Handle) bool {
	if s.complete.Load() {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.dirs[dir]
	return r != nil && !r.published
}

// read scans a directory and returns its dirScan. If a scan of the directory is in flight or
// finished, it returns that one without waiting. urgent is set if a request is waiting.
func (s *Scanner) read(dir linux.Handle, urgent bool) *dirScan {
	s.mu.Lock()
	if r := s.dirs[dir]; r != nil {
		s.mu.Unlock()
		return r
	}
	r := &dirScan{Scanner: s, dir: dir, ready: make(chan struct{}), referenced: map[uploadKey]bool{}}
	if s.complete.Load() { // the scan has ended since the caller checked
		s.mu.Unlock()
		close(r.ready)
		return r
	}
	s.dirs[dir] = r
	s.reading++
	if urgent {
		s.urgent++
	}
	s.mu.Unlock()
	r.err = r.run()
	if r.err == nil && !r.hasOutsideLinks {
		r.publish()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case r.err != nil:
		delete(s.dirs, dir) // the next caller tries again
		s.failed = append(s.failed, failedRead{dir: dir, err: r.err})
		close(r.ready)
	case r.hasOutsideLinks:
		s.deferred = append(s.deferred, r)
	}
	s.reading--
	if urgent {
		s.urgent--
	}
	s.changed.Broadcast()
	return r
}

func (r *dirScan) run() error {
	fd, err := r.disk.OpenDir(r.dir)
	if errors.Is(err, unix.ESTALE) { // the directory was removed
		return nil
	}
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	path, err := r.disk.PathOf(fd)
	if err != nil {
		return err
	}
	return r.scanEntries(Dir{FD: fd, Handle: r.dir}, path)
}

// publish makes a scanned directory and its partition available to the rest of the volume.
func (r *dirScan) publish() {
	p, compacted := r.compaction.listedAsCompacted(r.dir)
	if compacted {
		r.compaction.recordCompaction(p)
	}
	r.table.publish(p, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.published = true
	})
	r.unmarked = nil
	r.leftovers = nil
	r.referenced = nil
	close(r.ready)
}

// scanSeeded reads a seeded directory into the segment table, under the path that it will have in
// the root. It shares no state with the scan of the volume.
func (s *Scanner) scanSeeded(ctx context.Context, d Dir, path string) error {
	own := &Scanner{scanParts: s.scanParts}
	own.init(ctx)
	defer own.stop()
	s.table.ensurePartition(d, path)
	r := &dirScan{Scanner: own, dir: d.Handle, ready: make(chan struct{}), referenced: map[uploadKey]bool{}}
	return r.scanEntries(d, path)
}
