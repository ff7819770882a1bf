//go:build system

package fs

import (
	"fmt"
	"os"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/testutil/disktest"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// A segment is hashed before its backing pages are dropped, so its upload begins without reading it.
func TestWritesAreHashedBeforeTheDrop(t *testing.T) {
	log, _, next := segmenttest.Kafka(0, 1200, 2, 5000)
	size := int64(len(log))
	nothing := func(int) error { return nil }
	for name, c := range map[string]struct {
		before, after func(fd int) error
		readsFirst    bool
	}{
		"appended":     {nothing, nothing, false},
		"preallocated": {func(fd int) error { return unix.Ftruncate(fd, 2*size) }, nothing, false},
		"fallocated":   {func(fd int) error { return unix.Fallocate(fd, 0, 0, 2*size) }, nothing, false},
		"overwritten":  {nothing, func(fd int) error { _, err := unix.Pwrite(fd, []byte{9}, 15); return err }, true},
		"zeroed":       {nothing, func(fd int) error { return unix.Fallocate(fd, unix.FALLOC_FL_ZERO_RANGE, 12, 4) }, true},
	} {
		for _, writeback := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, write-back %v", name, writeback), func(t *testing.T) {
				m := tieredTest(t, func(c *mountConfig) {
					c.disk = disktest.Mount(t, disktest.Ext4, disktest.Smallest, "")
					c.writeback, c.fs.PageCache, c.options.Layout = writeback, pageCacheFor(1<<20), layout.Kafka
				})
				f, err := os.Create(m.path(segmentPath(0)))
				check(t, err)
				defer f.Close()

				check(t, c.before(int(f.Fd())))
				for batches := range slices.Chunk(log, 30*len(log)/1200) {
					_, err := f.Write(batches)
					check(t, err)
					check(t, f.Sync()) // the next write-back begins with the same page
				}
				m.awaitDropped(segmentPath(0), size/2)
				check(t, c.after(int(f.Fd())))
				check(t, f.Truncate(size))
				check(t, f.Close())
				check(t, os.WriteFile(m.path(segmentPath(int(next))), nil, 0o644))

				p, transfers := m.volume.Table.Partitions()[0], m.volume.Transfers
				verified, err := transfers.Verify(t.Context(), p, p.Segments()[0])
				check(t, err)
				verified.Close()
				if n := transfers.VerifiedBytes(); (n > 0) != c.readsFirst {
					t.Errorf("%d of %d bytes were read before the upload", n, size)
				}

				check(t, m.upload(t.Context(), p, p.Segments()[0]))
				if _, uploaded := p.Segments()[0].File.Record(); !uploaded {
					t.Error("the upload was refused")
				}
			})
		}
	}
}

// awaitDropped waits until no page of a backing file's first bytes is cached.
func (m *tieredMount) awaitDropped(name string, bytes int64) {
	m.t.Helper()
	f, err := os.Open(m.backing(name))
	check(m.t, err)
	defer f.Close()
	wait.Eventually(m.t, "the backing pages to be dropped", func() bool { return !linux.AnyCached(int(f.Fd()), 0, bytes) })
}
