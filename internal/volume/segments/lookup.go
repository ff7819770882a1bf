package segments

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/base/alert"
	"github.com/tierfs/tierfs/internal/base/sys"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/segment"
)

// Dir is an open directory in the backing directory's tree. It has a descriptor for the *at system
// calls, for which O_PATH is enough, and the file handle that identifies the directory.
type Dir struct {
	FD     int
	Handle handle.Handle
}

// nameIn is a name in an open directory.
type nameIn struct {
	dir  Dir
	name string
}

func (n nameIn) link() link { return link{n.dir.Handle, n.name} }

// Entry is the result of resolving a name.
type Entry struct {
	Stat   unix.Stat_t // as the broker sees it
	Handle handle.Handle
	// File is set for regular files. It carries a reference, which the caller must release.
	File *File
}

// backingEntry is the entry in the backing directory that a visible name resolves to.
type backingEntry struct {
	backingName string // N.log or N.remote
	stat        unix.Stat_t
	handle      handle.Handle
}

func (e backingEntry) regular() bool { return e.stat.Mode&unix.S_IFMT == unix.S_IFREG }
func (e backingEntry) dir() bool     { return e.stat.Mode&unix.S_IFMT == unix.S_IFDIR }

// resolve finds the backing file of a visible name. A local file takes precedence over a remote
// one.
//
// resolve takes no lock, so an eviction can rename the file between the attempts. statBacking
// covers a single rename by trying the first name again. If the rename counter shows that more
// renames were possible, resolve starts over.
func (v *Volume) resolve(d Dir, name string) (backingEntry, handle.Handle, error) {
	for {
		begun := v.swaps.begun.Load()
		e, err := v.statBacking(d, name)
		switch {
		case err == nil:
			e.handle, err = handle.At(d.FD, e.backingName)
			if !errors.Is(err, unix.ENOENT) {
				return e, e.handle, err
			}
		case !errors.Is(err, unix.ENOENT) || v.swaps.begun.Load() == begun:
			return backingEntry{}, handle.Handle{}, err
		}
	}
}

// statBacking tries the backing names that a visible name can have: N.log, N.remote, and N.log
// again.
func (v *Volume) statBacking(d Dir, name string) (e backingEntry, err error) {
	for _, e.backingName = range [...]string{name, backing.RemoteName(name), name} {
		err = sys.Stat(d.FD, e.backingName, &e.stat)
		if e.backingName != name && err == nil && (!e.regular() || !backing.HasStem(name) && !v.hasMarker(d.FD, name)) {
			err = unix.ENOENT // not a marker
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
func (v *Volume) Lookup(d Dir, name string) (Entry, error) {
	if err := v.scanner.ensureDir(d); err != nil {
		return Entry{}, err
	}
	if v.Reserves(d, name) {
		return Entry{}, unix.ENOENT
	}
	for {
		e, h, err := v.resolve(d, name)
		if err != nil {
			return Entry{}, err
		}
		out := Entry{Stat: e.stat, Handle: h}
		if !e.regular() {
			return out, nil
		}
		out.File = v.FileOf(h)
		v.learnName(out.File, d, name)
		ok, err := v.refreshStat(d, name, e, &out)
		if ok {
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
func (v *Volume) refreshStat(d Dir, name string, e backingEntry, out *Entry) (bool, error) {
	f := out.File
	f.mu.RLock()
	if e.backingName == name && !f.state.remoteNamed() {
		f.adjustCtime(&out.Stat)
		f.mu.RUnlock()
		return true, nil
	}
	now, h, err := v.resolve(d, name)
	same := err == nil && h == out.Handle
	stray := same && now.backingName != name && !f.state.remoteNamed()
	if same && !stray {
		out.Stat = now.stat
		f.adjustStat(&out.Stat)
	}
	f.mu.RUnlock()
	if stray {
		l, err := v.lockName(d, name) // this quarantines the file
		if err != nil {
			return false, err
		}
		l.unlock()
	}
	return same && !stray, nil
}

// learnName records a name of the file if it is the name of a segment or a sidecar file, so that
// changes of the file are reported to its partition.
func (v *Volume) learnName(f *File, d Dir, name string) {
	if _, _, ok := segment.ParseStem(name); !ok {
		return
	}
	l := link{d.Handle, name}
	f.mu.RLock()
	known := slices.Contains(f.links, l)
	f.mu.RUnlock()
	if known {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	// The name may have been renamed or unlinked since the lookup.
	if _, h, err := v.resolve(d, name); err == nil && h == f.handle {
		f.addLink(l)
	}
}

// Create creates a regular file that must not exist yet, opens it with flags, and adds it to the
// catalog if it is a segment. It fails with EPERM if the name is reserved.
func (v *Volume) Create(d Dir, name string, flags int, mode uint32) (int, Entry, error) {
	if err := v.scanner.ensureDir(d); err != nil {
		return -1, Entry{}, err
	}
	if v.Reserves(d, name) {
		return -1, Entry{}, unix.EPERM
	}
	if e, _, err := v.resolve(d, name); err == nil && e.backingName != name {
		return -1, Entry{}, unix.EEXIST
	}
	v.seeder.beforeCreate(d, name)
	fd, err := sys.Open(d.FD, name, flags|unix.O_CREAT|unix.O_EXCL|unix.O_NOFOLLOW|unix.O_CLOEXEC, mode)
	if err != nil {
		return -1, Entry{}, err
	}
	out := Entry{}
	out.Handle, err = handle.At(fd, "")
	if err == nil {
		err = unix.Fstat(fd, &out.Stat)
	}
	if err != nil {
		_ = unix.Close(fd)
		return -1, Entry{}, err
	}
	out.File = v.FileOf(out.Handle)
	out.File.mu.Lock()
	v.addName(out.File, d, name)
	out.File.mu.Unlock()
	v.detectLayout(name)
	v.restoreWipeGuard(d, name)
	return fd, out, nil
}

// detectLayout tries to detect the layout if that is still unknown and the new name is a segment's.
// It reads directories, so the caller must hold no lock.
func (v *Volume) detectLayout(name string) {
	if _, ok := backing.SegmentStart(name); !ok || v.Broker() != nil {
		return
	}
	if err := v.decideLayout(); err != nil {
		v.log.Error("cannot detect the layout", "err", err, alert.Event())
	}
}

// addName adds a new name of a file to the catalog. The caller holds the file's lock.
func (v *Volume) addName(f *File, d Dir, name string) {
	l := link{d.Handle, name}
	start, suffix, ok := segment.ParseStem(name)
	if !ok && f.state.remoteNamed() {
		f.ensureUse().hasNonSegmentName.Store(true)
	}
	if !ok && f.state == Local {
		f.removeLink(l)
		v.disqualifyByName(d, name)
		v.updateCatalogued(f)
		return
	}
	f.addLink(l)
	if ok && suffix == storefmt.LogSuffix {
		v.addSegment(f, d, start)
	}
	v.disqualifyByName(d, name)
	v.updateCatalogued(f)
}

// addSegment adds a segment to its partition, and creates the partition if necessary.
func (v *Volume) addSegment(f *File, d Dir, start uint64) {
	p := v.loadedPartition(d.Handle)
	if p == nil {
		path, err := v.pathOf(d.FD)
		if err != nil {
			v.log.Error("cannot resolve the path of a directory; its segments are not tiered", "err", err, alert.Event())
			return
		}
		p = v.ensurePartition(d, path)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	p.setSegment(start, f)
	p.forgetHole(start)
}

// disqualifyByName records that a partition is compacted, if only the log cleaner creates a file of
// this name.
func (v *Volume) disqualifyByName(d Dir, name string) {
	rules := v.Broker()
	if rules == nil {
		return
	}
	why := rules.Disqualifies(name)
	if why == "" {
		return
	}
	path, err := v.pathOf(d.FD)
	if err == nil {
		p := v.ensurePartition(d, path)
		p.noteCleanerFile(name)
		err = errors.Join(p.disqualify(why), p.recordPass())
	}
	if err != nil {
		v.log.Error("cannot persist that a partition is excluded from tiering", "partition", path, "reason", why, "err", err, alert.Event())
	}
}

// removeName removes a name of a file from the catalog. The caller holds the file's lock.
func (v *Volume) removeName(f *File, l link) {
	f.removeLink(l)
	v.mu.Lock()
	defer v.mu.Unlock()
	if start, ok := backing.SegmentStart(l.name); ok {
		if p := v.partitions[l.dir]; p != nil {
			p.removeSegment(start, f)
		}
	}
	v.recheckHole(l)
	if f.state == Quarantined {
		v.deletions.Unblock()
	}
	v.updateCataloguedLocked(f)
}

// updateCatalogued keeps a file in Volume.files as long as the catalog needs it, which is the case
// if the file is a segment or has a marker.
func (v *Volume) updateCatalogued(f *File) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.updateCataloguedLocked(f)
}

func (v *Volume) updateCataloguedLocked(f *File) {
	f.catalogued = f.state != Local && len(f.links) > 0
	for _, l := range f.links {
		if _, ok := backing.SegmentStart(l.name); ok {
			f.catalogued = true
		}
	}
	v.dropIfUnused(f)
}

// pathOf returns the path of a directory relative to the root.
func (v *Volume) pathOf(fd int) (string, error) {
	root, err := os.Readlink(fmt.Sprintf("/proc/self/fd/%d", v.root))
	if err != nil {
		return "", err
	}
	path, err := os.Readlink(fmt.Sprintf("/proc/self/fd/%d", fd))
	if err != nil {
		return "", err
	}
	if path == root {
		return "", nil
	}
	rest, ok := strings.CutPrefix(path, strings.TrimSuffix(root, "/")+"/")
	if !ok {
		return "", fmt.Errorf("directory %s is not below %s", path, root)
	}
	return rest, nil
}
