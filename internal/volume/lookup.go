package volume

import (
	"errors"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/linux"
)

// backingEntry is the entry in the backing directory that a visible name resolves to.
type backingEntry struct {
	backingName string // N.log or N.remote
	stat        unix.Stat_t
	handle      linux.Handle
}

func (e backingEntry) regular() bool { return e.stat.Mode&unix.S_IFMT == unix.S_IFREG }

func (e backingEntry) dir() bool { return e.stat.Mode&unix.S_IFMT == unix.S_IFDIR }

// resolve finds the backing file of a visible name. A local file takes precedence over a remote
// one.
//
// resolve takes no lock, so an eviction can rename the file between the attempts. statBacking
// covers a single rename by trying the first name again. If the rename counter shows that more
// renames were possible, resolve starts over.
func (ns *Namespace) resolve(d Dir, name string) (backingEntry, linux.Handle, error) {
	for {
		begun := ns.disk.SwapsBegun()
		e, err := ns.statBacking(d, name)
		switch {
		case err == nil:
			e.handle, err = linux.HandleAt(d.FD, e.backingName)
			if !errors.Is(err, unix.ENOENT) {
				return e, e.handle, err
			}
		case !errors.Is(err, unix.ENOENT) || ns.disk.SwapsBegun() == begun:
			return backingEntry{}, linux.Handle{}, err
		}
	}
}

// statBacking tries the backing names that a visible name can have: N.log, N.remote, and N.log
// again.
func (ns *Namespace) statBacking(d Dir, name string) (e backingEntry, err error) {
	for _, e.backingName = range [...]string{name, backing.RemoteName(name), name} {
		err = linux.Stat(d.FD, e.backingName, &e.stat)
		if e.backingName != name && err == nil {
			isMarker := e.regular() && (backing.HasBaseOffset(name) || ns.hasMarker(d.FD, name))
			if !isMarker {
				err = unix.ENOENT
			}
		}
		if e.backingName != name && errors.Is(err, unix.ENAMETOOLONG) {
			err = unix.ENOENT // the name itself is valid, and only too long with the suffix
		}
		if !errors.Is(err, unix.ENOENT) {
			break
		}
	}
	return e, err
}

// Lookup resolves a name. It fails with ENOENT if the name is hidden or missing. It never waits for
// the store.
func (ns *Namespace) Lookup(d Dir, name string) (Entry, error) {
	if err := ns.scanner.ensureDir(d); err != nil {
		return Entry{}, err
	}
	if ns.Reserves(d, name) {
		return Entry{}, unix.ENOENT
	}
	for {
		e, h, err := ns.resolve(d, name)
		if err != nil {
			return Entry{}, err
		}
		out := Entry{Stat: e.stat, Handle: h}
		if !e.regular() {
			return out, nil
		}
		out.File = ns.table.FileOf(h)
		ns.learnName(out.File, d, name)
		ok, err := ns.refreshStat(d, name, e, &out)
		if ok {
			out.File.stateUnknown.Store(false) // its directory is scanned
			return out, nil
		}
		out.File.Release()
		if err != nil {
			return Entry{}, err
		}
	}
}

// refreshStat makes a file's attributes consistent with its state. Unless the file is local, it
// reads the attributes again under the file's lock. It returns false if the name must be resolved
// again.
func (ns *Namespace) refreshStat(d Dir, name string, e backingEntry, out *Entry) (bool, error) {
	f := out.File
	f.mu.RLock()
	if e.backingName == name && !f.state.remoteNamed() {
		f.adjustCtime(d.FD, name, &out.Stat)
		f.mu.RUnlock()
		return true, nil
	}
	now, h, err := ns.resolve(d, name)
	same := err == nil && h == out.Handle
	stray := same && now.backingName != name && !f.state.remoteNamed()
	if same && !stray {
		out.Stat = now.stat
		f.adjustStat(d.FD, now.backingName, &out.Stat)
	}
	f.mu.RUnlock()
	if stray {
		l, err := ns.lockName(d, name) // this quarantines the file
		if err != nil {
			return false, err
		}
		l.unlock()
	}
	return same && !stray, nil
}

// learnName records a name of the file if it is the name of a segment or a sidecar file, so that
// changes of the file are reported to its partition.
func (ns *Namespace) learnName(f *File, d Dir, name string) {
	if _, _, ok := segment.ParseBaseOffset(name); !ok {
		return
	}
	l := newLink(d.Handle, name)
	f.mu.RLock()
	known := slices.Contains(f.links, l)
	f.mu.RUnlock()
	if known {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	// The name may have been renamed or unlinked since the lookup.
	if _, h, err := ns.resolve(d, name); err == nil && h == f.handle {
		f.addLink(l)
	}
}

// Create creates a regular file that must not exist yet, opens it with flags, and adds it to the
// segment table if it is a segment. It fails with EPERM if the name is reserved.
func (ns *Namespace) Create(d Dir, name string, flags int, mode uint32) (int, Entry, error) {
	if err := ns.scanner.ensureDir(d); err != nil {
		return -1, Entry{}, err
	}
	if ns.Reserves(d, name) {
		return -1, Entry{}, unix.EPERM
	}
	if e, _, err := ns.resolve(d, name); err == nil && e.backingName != name {
		return -1, Entry{}, unix.EEXIST
	}
	ns.tracker.BeforeCreate(d, name)
	fd, err := linux.Open(d.FD, name, flags|unix.O_CREAT|unix.O_EXCL|unix.O_NOFOLLOW|unix.O_CLOEXEC, mode)
	if err != nil {
		return -1, Entry{}, err
	}
	out := Entry{}
	out.Handle, err = linux.HandleAt(fd, "")
	if err == nil {
		err = unix.Fstat(fd, &out.Stat)
	}
	if err != nil {
		_ = unix.Close(fd)
		return -1, Entry{}, err
	}
	ns.damage.noteRoll(d, name)
	out.File = ns.table.FileOf(out.Handle)
	out.File.mu.Lock()
	ns.table.addName(out.File, d, name)
	out.File.mu.Unlock()
	ns.table.detectLayout(name)
	if out.File.State() == Local { // otherwise it has taken the marker of a missing segment over
		ns.transfers.startDigest(out.File, newLink(d.Handle, name))
	}
	ns.restoreWipeGuard(d, name)
	return fd, out, nil
}
