package volume

import (
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/internal/volume/deletion"
	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/internal/volume/reserve"
	"github.com/tierfs/tierfs/marker"
)

const unlinkedDir = "unlinked"

// unlinkedFiles keeps segments readable across a takeover while they are open but unlinked.
//
// The inode of such a segment is a marker or is partly rehydrated, and only this process knows
// which upload has its data. To tell the next daemon, the inode is retained: it gets the hard link
// .tierfs/unlinked/{upload} for as long as it is open, and the tombstone of the same name has its
// marker. An inode that is itself the tombstone needs no link.
//
// The links must survive the process, but not the machine. They are never synced, and a mount that
// is not a takeover removes them.
type unlinkedFiles struct {
	stateDir, tombstoneDir int // descriptors that belong to the volume
	deletions              *deletion.Queue
	reserve                *reserve.Reserve
	log                    *slog.Logger

	// dirMu guards dir, and is held while the directory is created. It is a leaf. It is separate
	// from mu so that no caller waits for the disk while it holds Table.mu.
	dirMu sync.Mutex
	dir   int // -1 until the first link is needed

	mu     sync.Mutex                     // guards inodes; a leaf lock
	inodes map[linux.Handle]unlinkedInode // inodes that a previous daemon may have left open
}

// unlinkedInode describes an inode that a previous daemon may have left open.
type unlinkedInode struct {
	state State // Remote, Rehydrating or Quarantined
	rec   marker.Marker
	times linux.Times // for Rehydrating
	why   string      // for Quarantined
	link  string      // the name in .tierfs/unlinked, if there is one
}

func newUnlinkedFiles(d *disk.Disk, q *deletion.Queue, log *slog.Logger) *unlinkedFiles {
	return &unlinkedFiles{
		stateDir: d.State, tombstoneDir: d.Tombstones, deletions: q, reserve: d.Reserve, log: log,
		dir: -1, inodes: map[linux.Handle]unlinkedInode{},
	}
}

func (u *unlinkedFiles) close() {
	if u.dir >= 0 {
		_ = unix.Close(u.dir)
	}
}

func (u *unlinkedFiles) add(h linux.Handle, n unlinkedInode) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.inodes[h] = n
}

// addTombstone adds the inode of a tombstone, which may be that of an unlinked remote segment.
func (u *unlinkedFiles) addTombstone(h linux.Handle, rec marker.Marker) {
	u.add(h, unlinkedInode{state: Remote, rec: rec})
}

// take removes and returns an inode's description, which is zero if there is none.
func (u *unlinkedFiles) take(h linux.Handle) unlinkedInode {
	u.mu.Lock()
	defer u.mu.Unlock()
	n := u.inodes[h]
	delete(u.inodes, h)
	return n
}

// forget drops an inode and its link after the upload was deleted.
func (u *unlinkedFiles) forget(h linux.Handle) { u.removeLink(u.take(h).link) }

// restore initializes a new File if a previous daemon may have left its inode open. The caller
// holds the file's lock exclusively, or has not published the file yet.
func (u *unlinkedFiles) restore(f *File) {
	u.mu.Lock()
	n, ok := u.inodes[f.handle]
	u.mu.Unlock()
	if !ok {
		return
	}
	f.setState(n.state, byRecovery)
	f.rec = new(n.rec)
	f.ensureTransfer().times, f.ensureTransfer().quarantineReason = n.times, n.why
	if link := n.link; link != "" {
		f.ensureRare().retained.Store(&link)
	}
}

// makeLocal records that an unlinked file has its data in the inode again. Reads of its object may
// still be in flight, so the grace period restarts. The caller holds the file's lock exclusively,
// which keeps the collector from seeing the file without its marker before the due time has moved.
func (u *unlinkedFiles) makeLocal(f *File) {
	rec := *f.rec
	f.setState(Local, byOperation)
	f.rec = &f.table.noMarker
	u.unretain(f)
	u.take(f.handle)
	u.deletions.RestartGrace(rec, time.Now())
}

// retain links a file into .tierfs/unlinked if it is open. The file has a marker and is about to
// lose its last name. The caller holds the file's lock exclusively.
func (u *unlinkedFiles) retain(f *File) {
	if f.opens.Load() == 0 || f.ensureRare().retained.Load() != nil {
		return
	}
	name := backing.UploadFile(*f.rec)
	if err := u.reserve.Step(func() error { return u.link(f, name) }); err != nil {
		u.log.Warn("cannot retain an open but unlinked segment; it would become unreadable if the daemon died", "upload", name, "err", err)
		return
	}
	f.ensureRare().retained.Store(&name)
	if f.opens.Load() == 0 { // the broker has closed the file in the meantime
		u.unretain(f)
	}
}

// retainedInode returns the inode of an upload's segment if that is open but unlinked, and has a link.
func (u *unlinkedFiles) retainedInode(rec marker.Marker) (linux.Handle, bool) {
	dir, err := u.openDir(false)
	if err != nil {
		return linux.Handle{}, false
	}
	h, err := linux.HandleAt(dir, backing.UploadFile(rec))
	return h, err == nil
}

// unretain removes a file's link, if it has one. The file is now local or closed, or has kept its
// name after all.
func (u *unlinkedFiles) unretain(f *File) {
	rare := f.rare()
	if rare == nil {
		return
	}
	if name := rare.retained.Swap(nil); name != nil {
		u.removeLink(*name)
	}
}

// detachTombstone moves an unlinked file's tombstone to a new inode if the file's own inode, which
// is about to be overwritten, is the tombstone. The caller holds the file's lock exclusively.
func (u *unlinkedFiles) detachTombstone(step string, f *File) error {
	h, err := u.deletions.Inode(*f.rec)
	isOtherInode := err == nil && h != f.handle
	if errors.Is(err, unix.ENOENT) || isOtherInode {
		return nil
	}
	if err != nil {
		return err
	}
	u.retain(f)
	return u.deletions.Rewrite(step, *f.rec)
}

// openDir returns the descriptor of .tierfs/unlinked, which stays open until close.
func (u *unlinkedFiles) openDir(create bool) (int, error) {
	u.dirMu.Lock()
	defer u.dirMu.Unlock()
	if u.dir >= 0 {
		return u.dir, nil
	}
	if create {
		err := linux.Retry(func() error { return unix.Mkdirat(u.stateDir, unlinkedDir, 0o700) })
		if err != nil && !errors.Is(err, unix.EEXIST) {
			return -1, linux.PathError("mkdir", unlinkedDir, err)
		}
	}
	fd, err := linux.Open(u.stateDir, unlinkedDir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err == nil {
		u.dir = fd
	}
	return fd, err
}

func (u *unlinkedFiles) link(f *File, name string) error {
	dir, err := u.openDir(true)
	if err != nil {
		return err
	}
	fd, err := f.open(unix.O_PATH)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	err = linux.Link(fd, dir, name)
	if errors.Is(err, unix.EEXIST) { // an earlier removal has failed
		if err = linux.Unlink(dir, name, 0); err == nil {
			err = linux.Link(fd, dir, name)
		}
	}
	return err
}

// removeLink removes a link from .tierfs/unlinked. It ignores the empty name.
func (u *unlinkedFiles) removeLink(name string) {
	u.dirMu.Lock()
	dir := u.dir
	u.dirMu.Unlock()
	if name == "" || dir < 0 {
		return
	}
	if err := linux.Unlink(dir, name, 0); err != nil && !errors.Is(err, unix.ENOENT) {
		u.log.Warn("cannot remove an unlinked segment; it uses disk space until the next mount", "file", backing.StateDir+"/"+unlinkedDir+"/"+name, "err", err)
	}
}

// mayHaveLinks reports whether .tierfs/unlinked has a link, or cannot be read.
func (u *unlinkedFiles) mayHaveLinks() bool {
	dir, err := u.openDir(false)
	if err != nil {
		return !errors.Is(err, unix.ENOENT)
	}
	names, err := linux.Names(dir)
	return err != nil || len(names) > 0
}

// load reads the links that a previous daemon has left. It adds the inodes for which mayBeOpen is
// true, and removes the other links. leftovers are the markers that the scan found without a
// segment file, by upload name.
func (u *unlinkedFiles) load(mayBeOpen func(linux.Handle) bool, leftovers map[string]marker.Marker) error {
	dir, err := u.openDir(false)
	if errors.Is(err, unix.ENOENT) {
		return nil
	}
	if err != nil {
		return err
	}
	names, err := linux.Names(dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		h, err := linux.HandleAt(dir, name)
		switch {
		case err != nil:
		case mayBeOpen(h):
			u.add(h, u.describe(dir, name, leftovers))
			u.deletions.SetInode(name, h)
		default:
			err = durable.Unlink(dir, name)
		}
		if err != nil {
			return fmt.Errorf("%s/%s/%s: %w", backing.StateDir, unlinkedDir, name, err)
		}
	}
	return nil
}

// describe derives the state of a retained inode from its content and its tombstone.
func (u *unlinkedFiles) describe(dir int, name string, leftovers map[string]marker.Marker) unlinkedInode {
	n := unlinkedInode{state: Rehydrating, link: name}
	rec, err := marker.Read(u.tombstoneDir, name)
	if errors.Is(err, unix.ENOENT) { // a replaced segment has no tombstone; see keepsObject
		rec, err = marker.Read(dir, name)
	}
	if err != nil {
		var ok bool
		if rec, ok = leftovers[name]; !ok {
			n.state = Quarantined
			n.why = "its marker cannot be read"
			u.log.Error("an unlinked segment that may be open is quarantined: reads of it fail", "upload", name, "reason", n.why)
			return n
		}
	}
	n.rec = rec
	own, err := marker.Read(dir, name)
	if err == nil && keyOf(own) == keyOf(rec) {
		n.state = Remote
		return n
	}
	var st unix.Stat_t
	if linux.Stat(u.tombstoneDir, name, &st) != nil {
		_ = linux.Stat(dir, name, &st) // the inode's own times are better than none
	}
	n.times = linux.TimesOf(&st)
	return n
}

// mayBeOpenUnlinked reports whether the broker may have a retained inode open without a name. If
// the inode still has a name, the previous daemon died before the unlink, and the kernel replays
// it.
func (s *Scanner) mayBeOpenUnlinked(h linux.Handle) bool {
	f := s.table.knownFile(h)
	return s.takeover && (f == nil || len(f.links) == 0)
}
