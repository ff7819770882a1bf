package segments

import (
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/base/sys"
	"github.com/tierfs/tierfs/internal/format/backing"
)

// Link creates a hard link to a file. For a remote segment, the new backing name ends in .remote
// too. Link fails with EPERM if the name is reserved.
func (v *Volume) Link(f *File, nd Dir, newName string) (Entry, error) {
	if err := v.scanner.ensureDir(nd); err != nil {
		return Entry{}, err
	}
	if v.Reserves(nd, newName) {
		return Entry{}, unix.EPERM
	}
	if _, _, err := v.resolve(nd, newName); err == nil {
		return Entry{}, unix.EEXIST
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.state == Leaving {
		if err := v.undoEviction(f); err != nil {
			return Entry{}, internalError(err)
		}
	}
	backingName := newName
	if f.state.remoteNamed() {
		if err := v.checkMarkerName(nd.FD, newName); err != nil {
			return Entry{}, err
		}
		backingName = backing.RemoteName(newName)
	}
	fd, err := f.open(unix.O_PATH)
	if err != nil {
		return Entry{}, err
	}
	defer unix.Close(fd)
	if err := sys.Link(fd, nd.FD, backingName); err != nil {
		return Entry{}, err
	}
	if f.state.remoteNamed() {
		v.startFiles.linkOf(f, nameIn{nd, newName})
	}
	out := Entry{Handle: f.handle, File: v.FileOf(f.handle)}
	v.addName(f, nd, newName)
	if err := unix.Fstat(fd, &out.Stat); err != nil {
		out.File.Release()
		return Entry{}, err
	}
	f.adjustStat(&out.Stat)
	return out, nil
}
