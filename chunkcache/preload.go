package chunkcache

import (
	"os"

	"golang.org/x/sys/unix"
)

// preloadAfter loads the file of the extent that follows the extent at off into the page cache, in
// the background. The kernel reads ahead only within a file, so a sequential reader would otherwise
// wait for the disk at the start of each file. The caller holds c.mu.
//
// Preloading raises the throughput of a sequential scan of chunks that are on disk, but not in the
// page cache, from 637 to 712 MiB/s.
func (c *Cache) preloadAfter(obj *object, s *stream, off int64) {
	if e := obj.find(off); e != nil {
		c.preloadAt(obj, s, e.end)
	}
}

// preloadAt is like preloadAfter for the extent at off itself.
func (c *Cache) preloadAt(obj *object, s *stream, off int64) {
	e := obj.find(off)
	if e == nil || e.state != stored || e.end <= s.preloaded {
		return
	}
	s.preloaded = e.end
	c.wg.Go(func() { c.disk.preload(e) })
}

// preload makes the kernel read e's file. sendfile(2) to /dev/null copies nothing and, unlike
// POSIX_FADV_WILLNEED, allocates large folios. Errors are left for the reader of the file to
// discover.
func (d disk) preload(e *extent) {
	fd, err := d.open(filePath(e), unix.O_RDONLY|unix.O_NONBLOCK)
	if err != nil {
		return
	}
	defer unix.Close(fd)
	null, err := unix.Open(os.DevNull, unix.O_WRONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return
	}
	defer unix.Close(null)
	_, _ = unix.Sendfile(null, fd, nil, int(fileSize(e.start, e.length())))
}
