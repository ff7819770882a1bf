package volume

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/marker"
)

// After a takeover, the kernel refers to inodes that it has not looked up through this daemon. Until
// the scan reaches such a file, its state is Local even if its inode is a marker. A request must
// therefore call AwaitState before it uses the file.

// Grow makes space for n more files, which speeds up that many calls of Inherit.
func (t *Table) Grow(n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.files.Grow(n)
}

// Inherit is [Table.FileOf] for an inode that was not found by its name.
func (t *Table) Inherit(h linux.Handle) *File {
	t.mu.Lock()
	defer t.mu.Unlock()
	f := t.fileLocked(h)
	f.refs++
	f.stateUnknown.Store(true)
	return f
}

// AwaitState returns when the state of a file from [Table.Inherit] is known. It fails with EIO if
// ctx ends, or if the scan is failing and has not found the file. The caller holds no lock.
func (ns *Namespace) AwaitState(ctx context.Context, f *File) error {
	if !f.stateUnknown.Load() {
		return nil
	}

	isKnown := ns.scanner.complete.Load() || ns.findState(f) || ns.scanner.awaitFile(ctx, f)
	if !isKnown {
		return fmt.Errorf("the scan has not found the inode %s: %w", f.handle, unix.EIO)
	}
	f.stateUnknown.Store(false)
	return nil
}

// awaitFile waits until the scan is complete or has stalled, and reports whether the file's state is
// known then.
func (s *Scanner) awaitFile(ctx context.Context, f *File) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.stalled, cancel)()
	return s.Wait(ctx) == nil || !f.stateUnknown.Load()
}

// noteStall is called before the scan retries after an error, which it may do for ever. It makes the
// inherited files of all published directories usable, and ends the wait for the others.
func (s *Scanner) noteStall() {
	if !s.takeover {
		return
	}

	var dirs []linux.Handle
	s.mu.Lock()
	for dir, r := range s.dirs {
		if r.published && !r.identified {
			r.identified = true
			dirs = append(dirs, dir)
		}
	}
	s.mu.Unlock()

	for _, dir := range dirs {
		s.identifyFiles(dir)
	}
	s.stall()
}

// identifyFiles marks the states of a published directory's files as known. After an error they
// stay unknown.
func (s *Scanner) identifyFiles(dir linux.Handle) {
	fd, err := s.disk.OpenDir(dir)
	if err != nil {
		return
	}
	defer unix.Close(fd)

	names, _ := linux.Names(fd)
	for _, name := range names {
		h, _ := linux.HandleAt(fd, name)
		if f := s.table.knownFile(h); f != nil {
			f.stateUnknown.Store(false)
		}
	}
}

// findState determines the state of a file without the complete scan, and reports whether it could.
// It cannot if the file has several names, is a tombstone, or has left the kernel's dentry cache.
func (ns *Namespace) findState(f *File) bool {
	fd, err := f.open(unix.O_PATH)
	if err != nil {
		return false // ESTALE does not prove a deletion, because Linux also returns it after a disk error
	}
	defer unix.Close(fd)

	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return false
	}
	if st.Nlink != 1 {
		return st.Nlink == 0 // an unlinked remote segment keeps a link in the state directory
	}

	at, err := ns.disk.PathOf(fd)
	if err != nil || strings.HasPrefix(at, backing.StateDir) {
		return false
	}
	return ns.findStateAt(f, path.Dir(at), path.Base(at))
}

// findStateAt is findState for a file whose only name is probably name in the directory dir.
func (ns *Namespace) findStateAt(f *File, dir, name string) bool {
	fd, err := linux.Open(ns.disk.Root, dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer unix.Close(fd)

	d := Dir{FD: fd}
	d.Handle, err = linux.HandleAt(fd, "")
	if err != nil {
		return false
	}
	if found, _ := linux.HandleAt(fd, name); found != f.handle {
		return false
	}

	// A file without a marker is Local, whatever else the directory has. Appends therefore do not
	// wait for the partition's evicted segments.
	var st unix.Stat_t
	err = linux.Stat(fd, backing.UploadedName(name), &st)
	if errors.Is(err, unix.ENOENT) && !strings.HasSuffix(name, backing.RemoteSuffix) {
		ns.learnName(f, d, name)
		return true
	}

	scan := ns.scanner.read(d.Handle, true)
	select {
	case <-scan.ready:
		return scan.err == nil
	case <-ns.scanner.stalled.Done(): // a directory with hard links is published only at the end
		return !ns.scanner.isUnpublished(d.Handle) && ns.scanner.ensureDir(d) == nil
	}
}

// foundTombstone is called for each tombstone at the end of the scan. Its inode may be that of an
// unlinked remote segment, which may have been inherited already.
func (s *Scanner) foundTombstone(h linux.Handle, rec marker.Marker) {
	s.unlinked.addTombstone(h, rec)
	f := s.table.knownFile(h)
	if f == nil {
		return
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	if f.stateUnknown.Load() && f.state == Local {
		s.unlinked.restore(f)
	}
}
