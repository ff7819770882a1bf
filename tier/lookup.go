package tier

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/internal/sys"
	"github.com/tierfs/tierfs/segment"
)

// Dir is an open directory of the source: a descriptor for *at calls (O_PATH is
// enough) and the handle that identifies it.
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

// Entry is what a name leads to.
type Entry struct {
	Stat   unix.Stat_t // as the broker sees it
	Handle handle.Handle
	// File is set for regular files and carries a reference: Release it.
	File *File
}

// backingEntry is a name resolved below.
type backingEntry struct {
	backingName string // the name below: N.log or N.remote
	stat        unix.Stat_t
	handle      handle.Handle
}

func (e backingEntry) regular() bool { return e.stat.Mode&unix.S_IFMT == unix.S_IFREG }
func (e backingEntry) dir() bool     { return e.stat.Mode&unix.S_IFMT == unix.S_IFDIR }

// resolve finds a visible name below. A local file wins over a remote one.
//
// It holds no lock. A file that is at neither name when it is looked for there has
// been swapped in between; it is back at the first then, unless it was swapped
// twice, which the count tells.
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

// statBacking tries the names that a visible name may have below.
func (v *Volume) statBacking(d Dir, name string) (e backingEntry, err error) {
	for _, e.backingName = range [...]string{name, source.RemoteName(name), name} {
		err = sys.Stat(d.FD, e.backingName, &e.stat)
		if e.backingName != name && err == nil && (!e.regular() || !source.HasStem(name) && !v.hasMarker(d.FD, name)) {
			err = unix.ENOENT // no marker
		}
		if e.backingName != name && errors.Is(err, unix.ENAMETOOLONG) {
			err = unix.ENOENT // too long for a marker, not for a name
		}
		if !errors.Is(err, unix.ENOENT) {
			break
		}
	}
	return e, err
}

// Lookup resolves a name. It fails with ENOENT for names that are hidden or
// missing; it never waits for the store.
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

// refreshStat makes sure that the attributes of a file are of the time of its state: those of a
// file that is not simply local are read again, under its lock. It returns false if the
// name has to be resolved again.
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
		l, err := v.lockName(d, name) // which sees to it
		if err != nil {
			return false, err
		}
		l.unlock()
	}
	return same && !stray, nil
}

// learnName notes a name of the file if the name is a segment's or of a file beside
// one: a change of the file then tells the partition.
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
	// A rename or an unlink may have overtaken the lookup.
	if _, h, err := v.resolve(d, name); err == nil && h == f.handle {
		f.addLink(l)
	}
}

// Create makes a regular file that must not exist yet, opened with flags, and
// enters it into the catalog if it is a segment. EPERM for reserved names.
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
	if out.Handle, err = handle.At(fd, ""); err == nil {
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

// detectLayout decides the layout if it is undecided and a new name may be a sign of it.
// It reads directories: the caller holds no lock.
func (v *Volume) detectLayout(name string) {
	if _, ok := source.SegmentStart(name); !ok || v.Broker() != nil {
		return
	}
	if err := v.decideLayout(); err != nil {
		v.log.Error("cannot detect the layout", "err", err)
	}
}

// addName enters a new name of a file. The caller holds the file's lock.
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
	if ok && suffix == source.LogSuffix {
		v.addSegment(f, d, start)
	}
	v.disqualifyByName(d, name)
	v.updateCatalogued(f)
}

// addSegment puts a segment into its partition, which is made if it is new.
func (v *Volume) addSegment(f *File, d Dir, start uint64) {
	p := v.loadedPartition(d.Handle)
	if p == nil {
		path, err := v.pathOf(d.FD)
		if err != nil {
			v.log.Error("cannot resolve the path of a directory; its segments are not tiered", "err", err)
			return
		}
		p = v.ensurePartition(d, path)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	p.setSegment(start, f)
	p.forgetHole(start)
}

// disqualifyByName notices names that mean that a partition is never tiered.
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
		err = v.ensurePartition(d, path).disqualify(why)
	}
	if err != nil {
		v.log.Error("cannot persist that a partition is excluded from tiering", "partition", path, "reason", why, "err", err)
	}
}

// removeName takes a name of a file away. The caller holds the file's lock.
func (v *Volume) removeName(f *File, l link) {
	f.removeLink(l)
	v.mu.Lock()
	defer v.mu.Unlock()
	if start, ok := source.SegmentStart(l.name); ok {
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

// updateCatalogued keeps a file in the table while the catalog needs it: it is a segment,
// or a name of it has a marker.
func (v *Volume) updateCatalogued(f *File) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.updateCataloguedLocked(f)
}

func (v *Volume) updateCataloguedLocked(f *File) {
	f.catalogued = f.state != Local && len(f.links) > 0
	for _, l := range f.links {
		if _, ok := source.SegmentStart(l.name); ok {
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
