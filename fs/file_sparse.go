package fs

import "golang.org/x/sys/unix"

// minSparseRead is the size in bytes of the smallest READ that checks for holes.
const minSparseRead = 128 << 10

// reportsHoles reports whether SEEK_DATA is known to be reliable on the descriptor's file system,
// even for data that has not been written to disk yet.
func reportsHoles(fd int) bool {
	var st unix.Statfs_t
	return unix.Fstatfs(fd, &st) == nil && (st.Type == unix.EXT4_SUPER_MAGIC || st.Type == unix.XFS_SUPER_MAGIC)
}

// readSparse is like readFull, but does not read a hole that extends to the end of the file. The
// indexes of Kafka's active segments consist of 10 MiB of such a hole, and the kernel reads far
// around the first page that is touched. Reading the holes would fill the backing file's page cache
// with zeros.
func readSparse(fd int, p []byte, off int64) (int, error) {
	var st unix.Stat_t
	if unix.Fstat(fd, &st) != nil || st.Size-st.Blocks*512 < int64(len(p)) || off >= st.Size {
		return readFull(fd, p, off)
	}
	hole, err := unix.Seek(fd, off, unix.SEEK_HOLE)
	if err != nil || hole >= min(off+int64(len(p)), st.Size) {
		return readFull(fd, p, off)
	}
	if _, err := unix.Seek(fd, hole, unix.SEEK_DATA); err != unix.ENXIO {
		return readFull(fd, p, off)
	}
	p = p[:min(int64(len(p)), st.Size-off)]
	data := p[:hole-off]
	if n, err := readFull(fd, data, off); n < len(data) {
		return n, err
	}
	clear(p[len(data):])
	return len(p), nil
}
