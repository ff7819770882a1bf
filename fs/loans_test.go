//go:build system

package fs

import (
	"bytes"
	"io"
	"math/rand/v2"
	"os"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/fs/fusedev"
)

// A scan gets the right bytes when its READs are answered from the buffers of downloads. Closing the
// cache would hang if a loan were not released.
func TestRepliesFromDownloads(t *testing.T) {
	t.Run("buffered", func(t *testing.T) { testRepliesFromDownloads(t, 0) })
	t.Run("direct", func(t *testing.T) { testRepliesFromDownloads(t, unix.O_DIRECT) })
}

func testRepliesFromDownloads(t *testing.T, flags int) {
	dir, err := unix.Open(t.TempDir(), unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	check(t, err)
	t.Cleanup(func() { check(t, unix.Close(dir)) })
	var lent atomic.Int64
	var pending atomic.Pointer[fusedev.Loans]
	m := tieredTest(t, func(c *mountConfig) {
		cache, err := chunkcache.New(chunkcache.Options{Dir: dir, Store: c.options.Store, ChunkSize: 1 << 20, Size: 4 << 20, ReadaheadMax: 4})
		check(t, err)
		t.Cleanup(func() { check(t, cache.Close()) })
		c.options.Cache = cache
		c.fs.beforeReply = func(uint32) {
			if l := pending.Load(); l != nil {
				lent.Add(int64(l.Len()))
			}
		}
	})
	pending.Store(m.server.device.Loans())
	want := make([]byte, 16<<20+12345)
	_, _ = rand.NewChaCha8([32]byte{}).Read(want)
	path := m.path(segmentPath(0))
	check(t, os.WriteFile(path, want, 0o640))
	check(t, os.WriteFile(m.path(segmentPath(1000)), []byte("active"), 0o640))
	m.tierOut()
	dropPages(t, path)
	file, err := os.OpenFile(path, os.O_RDONLY|flags, 0)
	check(t, err)
	defer file.Close()

	var got bytes.Buffer
	_, err = io.CopyBuffer(struct{ io.Writer }{&got}, struct{ io.Reader }{file}, make([]byte, 256<<10))
	check(t, err)
	if !bytes.Equal(got.Bytes(), want) || lent.Load() == 0 {
		t.Errorf("right bytes: %v, with %d loans", bytes.Equal(got.Bytes(), want), lent.Load())
	}
}
