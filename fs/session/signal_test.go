package session

import (
	"runtime"
	"sync"
	"testing"

	"golang.org/x/sys/unix"
)

// Tables are created and grow while their thread gets the signal with which Go preempts a goroutine.
// Only older kernels let that interrupt an allocation, so `make test-kernels` also runs this test.
func TestAllocationUnderSignals(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	process, thread := unix.Getpid(), unix.Gettid()
	var signals sync.WaitGroup
	defer signals.Wait()
	for range 50 {
		signals.Go(func() {
			for range 500 {
				if err := unix.Tgkill(process, thread, unix.SIGURG); err != nil {
					t.Error(err)
				}
			}
		})
		table, err := NewTable()
		must(t, err)
		for number := range uint64(4 * growth / inodeSize) {
			_, err := table.AddInode(Inode{Number: number + 2, Handle: fileOf("file")})
			must(t, err)
		}
		must(t, table.Close())
		signals.Wait()
	}
}
