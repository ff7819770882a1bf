//go:build system

package fs

import (
	"sync"
	"sync/atomic"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/tierfs/tierfs/internal/volume"
)

// Large READs never deadlock with operations that need the file's lock exclusively.
func TestReadsDuringRenames(t *testing.T) {
	l := newDaemonChain(t, volume.Options{})
	l.f.holes = true
	from, to := "00000000000000000000.log", "00000000000000000000.log.deleted"
	l.write(from, "bytes")
	var opened fuse.OpenOut
	l.ok("open", l.f.Open(nil, &fuse.OpenIn{InHeader: l.request(l.lookup(from).NodeId)}, &opened))
	var readers sync.WaitGroup
	var ended atomic.Bool
	defer readers.Wait()
	defer ended.Store(true)
	readers.Go(func() {
		for buf := make([]byte, minSparseRead); !ended.Load(); {
			if got, code := l.f.Read(nil, &fuse.ReadIn{Fh: opened.Fh}, buf); !code.Ok() || string(buf[:got.Size()]) != "bytes" {
				t.Errorf("read: %v, %v", got, code)
				return
			}
		}
	})
	for range 1000 {
		l.ok("rename", l.f.Rename(nil, &fuse.RenameIn{InHeader: l.request(fuse.FUSE_ROOT_ID), Newdir: fuse.FUSE_ROOT_ID}, from, to))
		from, to = to, from
	}
}
