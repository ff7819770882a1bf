//go:build system

package fs

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/testutil/disktest"
)

// Skipping a hole changes no byte, wherever data and the file's end are, and whether or not the
// data is on the disk yet.
func TestReadSparse(t *testing.T) {
	for _, kind := range []disktest.Kind{disktest.Ext4, disktest.XFS} {
		f, err := os.Create(filepath.Join(disktest.Mount(t, kind, disktest.Smallest, ""), "file"))
		check(t, err)
		defer f.Close()
		r := rand.New(rand.NewPCG(1, 1))
		for round := range 300 {
			want := make([]byte, 1+r.IntN(1<<20))
			check(t, f.Truncate(0))
			check(t, f.Truncate(int64(len(want))))
			for range r.IntN(3) {
				at := r.IntN(len(want))
				n := copy(want[at:], pattern(1+r.IntN(20_000), 7))
				_, err := f.WriteAt(want[at:at+n], int64(at))
				check(t, err)
			}
			if round%10 == 0 {
				check(t, f.Sync())
			}
			got, off := pattern(1+r.IntN(300_000), 9), r.IntN(len(want)+1)
			n, err := readSparse(int(f.Fd()), got, int64(off))
			if err != nil || !bytes.Equal(got[:n], want[off:min(len(want), off+len(got))]) {
				t.Fatalf("%s, round %d: %d bytes at %d of %d differ: %v", kind, round, n, off, len(want), err)
			}
		}
	}
}

// A read of an empty index puts none of its zeros into the backing file's page cache.
func TestEmptyIndexIsNotRead(t *testing.T) {
	const name = "t-0/00000000000000000000.index"
	m := mountTest(t, func(c *mountConfig) {
		c.disk, c.fs.ReadAhead = disktest.Mount(t, disktest.Ext4, disktest.Smallest, ""), 1<<20
	})
	m.sh("mkdir t-0; truncate -s 10M " + name + "; dd if=" + name + " bs=1M iflag=direct status=none | cmp -n 10M - /dev/zero")
	backing, err := os.Open(m.backing(name))
	check(t, err)
	defer backing.Close()
	mapped, err := unix.Mmap(int(backing.Fd()), 0, 10<<20, unix.PROT_NONE, unix.MAP_SHARED)
	check(t, err)
	defer unix.Munmap(mapped)
	cached := make([]byte, len(mapped)/os.Getpagesize())
	_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&mapped[0])), uintptr(len(mapped)), uintptr(unsafe.Pointer(&cached[0])))
	if pages := bytes.Count(cached, []byte{1}); pages > 0 || errno != 0 {
		t.Errorf("%d pages of the backing file are cached: %v", pages, errno)
	}
}
