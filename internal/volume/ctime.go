package volume

import (
	"encoding/binary"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/bucket"
)

// Backup tools select files by their ctime. An eviction changes the ctime of the backing file, and
// such a tool would read the segment again from the store. A segment with a marker therefore
// reports the later of two other times: its mtime, and the ctime that SaveCtime has saved after the
// last change that the mtime does not show.

// CtimeAttribute names the extended attribute of a backing file that has its saved ctime, in
// nanoseconds since 1970, as a little-endian integer. Most segments have none.
const CtimeAttribute = "trusted.tierfs.ctime"

// SaveCtime saves the current ctime of a file that has a marker, or may get one. The caller has just
// changed the file's attributes or names, and has ended that mutation. SaveCtime ignores errors,
// which affect only the timestamp.
func SaveCtime(f *File) {
	f.mu.RLock()
	defer f.mu.RUnlock()

	isSegment := slices.ContainsFunc(f.links, func(l link) bool { return strings.HasSuffix(l.name, bucket.LogSuffix) })
	if !isSegment && !f.hasMarker() {
		return
	}

	renewStamp := f.table.stamps.keep(f) // a new attribute changes the ctime again
	defer renewStamp()

	fd, err := f.open(unix.O_PATH)
	if err != nil {
		return
	}
	defer unix.Close(fd)

	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return
	}
	_ = unix.Setxattr(procPath(fd, ""), CtimeAttribute, binary.LittleEndian.AppendUint64(nil, uint64(st.Ctim.Nano())), 0)
}

// adjustCtime is the part of adjustStat that sets the ctime.
func (f *File) adjustCtime(fd int, name string, st *unix.Stat_t) {
	if !f.hasMarker() {
		return
	}

	var saved [8]byte
	_, err := unix.Getxattr(procPath(fd, name), CtimeAttribute, saved[:])
	switch err {
	case nil:
		st.Ctim = unix.NsecToTimespec(max(st.Mtim.Nano(), int64(binary.LittleEndian.Uint64(saved[:]))))
	case unix.ENODATA:
		st.Ctim = st.Mtim
	default: // the ctime of the backing file hides no change
	}
}

// procPath returns a path to a name in the directory fd, or to fd itself if name is "". The calls
// for extended attributes take neither a directory nor a descriptor with O_PATH.
func procPath(fd int, name string) string {
	return strings.TrimSuffix("/proc/self/fd/"+strconv.Itoa(fd)+"/"+name, "/")
}
