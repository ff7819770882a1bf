//go:build system

package fs

import (
	"context"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// While the disk is full, a broker can read an evicted segment that it has open for writing up to
// its end, although the kernel sends the same GETATTR as before a write.
func TestReadWhileFull(t *testing.T) {
	const size = 300000
	m, path, held := openEvicted(t, size)
	check(t, os.Chmod(path, 0o600)) // the kernel drops the attributes
	ended, end := context.WithCancel(t.Context())
	end()
	_ = m.volume.Disk.Reserve.Writeback(ended, func() error { return unix.ENOSPC })
	if !m.volume.Disk.Reserve.Full() {
		t.Fatal("the volume is not full")
	}
	if n, err := unix.Pread(int(held.Fd()), make([]byte, 10), size-5); n != 5 || err != nil {
		t.Errorf("read: %d, %v", n, err)
	}
	if n, err := unix.Seek(int(held.Fd()), 0, unix.SEEK_END); n != size || err != nil {
		t.Errorf("seek: %d, %v", n, err)
	}
	if _, err := unix.Pwrite(int(held.Fd()), []byte("x"), 0); err != unix.ENOSPC {
		t.Errorf("write: %v", err)
	}
}
