package tier

import (
	"context"
	"errors"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/sys"
	"github.com/tierfs/tierfs/layout"
)

// ensureDir makes sure that a directory is read, before a name in it is used. It costs one atomic load when all are.
func (s *scanner) ensureDir(d Dir) error {
	if s == nil || s.complete.Load() {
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

// ensureSubdir is need for a directory by its name in another one. What is no directory needs nothing.
func (s *scanner) ensureSubdir(d Dir, name string) error {
	if s == nil || s.complete.Load() {
		return nil
	}
	sub, found, err := dirAt(d, name)
	if !found || err != nil {
		return err
	}
	return s.ensureDir(sub)
}

// ensureTree is ensureSubdir for a directory that gets another name, and with it all that is below.
func (s *scanner) ensureTree(d Dir, name string) error {
	if s == nil || s.complete.Load() {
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
	return s.wait(s.ctx)
}

// dirAt finds a directory by its name in another one. Its descriptor is closed already: need works by the handle.
func dirAt(d Dir, name string) (sub Dir, found bool, err error) {
	fd, err := sys.Open(d.FD, name, unix.O_PATH|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return Dir{}, false, nil // who needs it meets the same error
	}
	defer unix.Close(fd)
	sub.FD = -1
	sub.Handle, err = handle.At(fd, "")
	return sub, err == nil, err
}

// wait waits until all directories are read.
func (s *scanner) wait(ctx context.Context) error {
	if s.complete.Load() {
		return nil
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

// remaining implements [Volume.Unread].
func (s *scanner) remaining() int {
	if s == nil || s.complete.Load() {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return max(len(s.queue)+s.unstarted+s.reading+len(s.failed)+len(s.deferred), 1)
}

// isUnpublished reports whether a directory is being read: its partition is not to be seen yet.
func (s *scanner) isUnpublished(dir handle.Handle) bool {
	if s == nil || s.complete.Load() {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.dirs[dir]
	return r != nil && !r.published
}

// read reads a directory, unless somebody does or did: then it only returns that.
func (s *scanner) read(dir handle.Handle, urgent bool) *dirScan {
	s.mu.Lock()
	if r := s.dirs[dir]; r != nil {
		s.mu.Unlock()
		return r
	}
	r := &dirScan{scanner: s, dir: dir, ready: make(chan struct{}), referenced: map[uploadKey]bool{}}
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
		delete(s.dirs, dir) // the next one tries again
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
	fd, err := r.v.openDir(r.dir)
	if errors.Is(err, unix.ESTALE) { // it is gone
		return nil
	}
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	path, err := r.v.pathOf(fd)
	if err != nil {
		return err
	}
	return r.scanEntries(Dir{fd, r.dir}, path)
}

// publish lets everybody use a directory that was read.
func (r *dirScan) publish() {
	v := r.v
	v.mu.RLock()
	p := v.partitions[r.dir]
	compacted := false
	if p != nil && p.state.Never == "" {
		_, compacted = v.compacted[p.name]
	}
	v.mu.RUnlock()
	if compacted {
		if err := p.disqualify(layout.Compaction); err != nil {
			v.log.Error("cannot persist that a partition is excluded from tiering", "partition", p.Path(), "reason", layout.Compaction, "err", err)
		}
	}
	v.format.restore(r.format)
	v.mu.Lock()
	r.mu.Lock()
	r.published = true
	r.mu.Unlock()
	if p != nil {
		p.scanning = false
		p.segments = slices.Clip(slices.Clone(p.segments)) // most partitions get few more
		p.markDirty()
	}
	v.mu.Unlock()
	r.unmarked, r.leftovers, r.referenced = nil, nil, nil
	close(r.ready)
}
