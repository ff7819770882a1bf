package volume

import (
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux"
)

// Link creates a hard link to a file. For a remote segment, the new backing name ends in .remote
// too. Link fails with EPERM if the name is reserved.
func (ns *Namespace) Link(f *File, nd Dir, newName string) (Entry, error) {
	if err := ns.scanner.ensureDir(nd); err != nil {
		return Entry{}, err
	}
	if ns.Reserves(nd, newName) {
		return Entry{}, unix.EPERM
	}
	if _, _, err := ns.resolve(nd, newName); err == nil {
		return Entry{}, unix.EEXIST
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.state == Evicting {
		if err := ns.markers.undoEviction(f); err != nil {
			return Entry{}, internalError(err)
		}
	}
	backingName := newName
	if f.state.remoteNamed() {
		if err := ns.checkMarkerName(nd.FD, newName); err != nil {
			return Entry{}, err
		}
		backingName = backing.RemoteName(newName)
	}
	fd, err := f.open(unix.O_PATH)
	if err != nil {
		return Entry{}, err
	}
	defer unix.Close(fd)
	if err := linux.Link(fd, nd.FD, backingName); err != nil {
		return Entry{}, err
	}
	if f.state.remoteNamed() {
		ns.linkStartFile(f, nameIn{nd, newName})
	}
	out := Entry{Handle: f.handle, File: ns.table.FileOf(f.handle)}
	ns.table.addName(f, nd, newName)
	if err := unix.Fstat(fd, &out.Stat); err != nil {
		out.File.Release()
		return Entry{}, err
	}
	f.adjustStat(fd, "", &out.Stat)
	return out, nil
}

// linkStartFile gives a new hard link to f, whose lock the caller holds, the segment's start file.
func (ns *Namespace) linkStartFile(f *File, to nameIn) {
	from, ok := f.primaryLink()
	if !ok {
		return
	}
	if dir, err := ns.disk.OpenDir(from.dir()); err == nil {
		ns.startFiles.Link(dir, from.name, to.dir.FD, to.name)
		_ = unix.Close(dir)
	}
}
