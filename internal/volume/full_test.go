//go:build system

package volume

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/testutil/tiertest"
)

// fullWorld is a world on a small disk.
type fullWorld struct {
	*world
	left uint64 // blocks that eat could not allocate
}

// newFullWorld returns a world with the given numbers of segments, each a few blocks large, and an
// active segment.
func newFullWorld(t *testing.T, remote, uploaded, local int) *fullWorld {
	t.Helper()
	return newFullWorldOf(t, 8, remote, uploaded, local)
}

// newFullWorldOf is newFullWorld with the given number of 2.5 kB batches in each segment.
func newFullWorldOf(t *testing.T, batches, remote, uploaded, local int) *fullWorld {
	t.Helper()
	return newFullWorldOn(t, tiertest.SmallDisk(t, 5), batches, remote, uploaded, local)
}

// newFullWorldOn is newFullWorldOf on the disk that is mounted at path.
func newFullWorldOn(t *testing.T, path string, batches, remote, uploaded, local int) *fullWorld {
	t.Helper()
	w := &fullWorld{world: newRealTimeWorld(t, 0, needsUnmount)}
	w.close()
	w.path = path
	t.Cleanup(w.close) // before the disk is unmounted
	w.mkdir("t-0")
	w.write("meta.properties", []byte("node.id=1\n"))
	for _, name := range []string{"recovery-point-offset-checkpoint", "replication-offset-checkpoint"} {
		w.write(name, []byte("0\n1\nt 0 1000000\n"))
	}
	next := uint64(0)
	for range remote + uploaded + local + 1 {
		log, index, end := segmenttest.Kafka(next, batches, 5, 500)
		w.starts, w.logs[next] = append(w.starts, next), log
		w.write("t-0/"+name(next), log)
		w.write("t-0/"+segment.FormatBaseOffset(next)+".index", index)
		next = end
	}
	w.open()
	w.do(w.v.Owner.Check(t.Context()))
	for _, start := range w.starts[:remote] {
		w.remote(start)
	}
	for _, start := range w.starts[remote : remote+uploaded] {
		w.do(w.upload("t-0", start))
	}
	return w
}

// fillDisk writes files until no user can allocate another block.
func (w *fullWorld) fillDisk() {
	w.t.Helper()
	for size := 1 << 20; size >= 4096; size /= 2 {
		for i := 0; ; i++ {
			f, err := os.OpenFile(filepath.Join(w.path, fmt.Sprintf("fill-%d", size)), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
			if err == nil {
				_, err = f.Write(make([]byte, size))
				err = errors.Join(err, f.Sync(), f.Close())
			}
			if errors.Is(err, unix.ENOSPC) {
				break
			}
			w.do(err)
		}
	}
	w.left = w.free()
}

// free returns the number of free blocks. ext4 keeps some that cannot be allocated.
func (w *fullWorld) free() uint64 {
	w.t.Helper()
	var st unix.Statfs_t
	w.do(unix.Statfs(w.path, &st))
	return st.Bfree
}

// freed returns the number of blocks that were freed since eat.
func (w *fullWorld) freed() int { return int(w.free()) - int(w.left) }

// An upload and an eviction free space on a completely full disk.
func TestFullDiskIsFreed(t *testing.T) {
	w := newFullWorld(t, 1, 0, 20)
	w.fillDisk()
	if err := os.WriteFile(filepath.Join(w.path, "one"), []byte("x"), 0o600); !errors.Is(err, unix.ENOSPC) {
		t.Fatalf("the disk takes a file: %v", err)
	}
	for _, start := range w.starts[1 : len(w.starts)-1] {
		w.remote(start)
	}
	if free := w.freed(); free < 20*4 {
		t.Errorf("%d blocks are free afterwards", free)
	}
	d := w.dir("t-0")
	for start, log := range w.logs {
		w.wantContent(d, name(start), log)
	}
	for i := range 21 {
		_ = os.Remove(filepath.Join(w.path, fmt.Sprintf("fill-%d", 1<<i)))
	}
	w.remakeReserve()
}

// reserveFiles is the number of small files in the reserve.
const reserveFiles = 8

// remakeReserve checks that the reserve is refilled once there is free space.
func (w *fullWorld) remakeReserve() {
	w.t.Helper()
	w.v.Disk.Reserve.Refill()
	if got := w.listBacking(".tierfs/reserve"); len(got) != reserveFiles {
		w.t.Errorf("the reserve has %v", got)
	}
}

// A segment can replace another on a full disk, whatever their states.
func TestFullDiskTakesReplacements(t *testing.T) {
	w := newFullWorld(t, 3, 3, 3)
	w.fillDisk()
	d := w.dir("t-0")
	s := w.starts
	for _, pair := range [][2]uint64{{s[0], s[3]}, {s[4], s[1]}, {s[6], s[2]}, {s[7], s[5]}} {
		w.do(w.renameInSwap(d, name(pair[0]), name(pair[1])))
		w.wantContent(d, name(pair[1]), w.logs[pair[0]])
	}
}

// A mount on a full disk succeeds, and recovers from a crash.
func TestFullDiskStarts(t *testing.T) {
	w := newFullWorld(t, 1, 1, 5)
	w.do(w.v.Disk.RestrictAccess())
	evicting, uploading := w.starts[1], w.starts[2]
	w.crashIn("evict:empty", func() { _ = w.evict("t-0", evicting) })
	w.crashIn("upload:record", func() { _ = w.upload("t-0", uploading) })
	w.fillDisk()
	w.close()
	w.open()
	w.do(w.v.Disk.RestrictAccess())
	w.do(w.v.Owner.Check(t.Context()))
	for _, start := range []uint64{uploading, w.starts[3]} {
		w.remote(start)
	}
	d := w.dir("t-0")
	for start, log := range w.logs {
		w.wantContent(d, name(start), log)
	}
}

// The disk has free blocks, but no free inode.
func TestNoInodesLeft(t *testing.T) {
	w := newFullWorld(t, 1, 0, 3)
	w.mkdir("fill")
	for i := 0; ; i++ {
		err := os.WriteFile(filepath.Join(w.path, "fill", fmt.Sprint(i)), nil, 0o600)
		if errors.Is(err, unix.ENOSPC) {
			break
		}
		w.do(err)
	}
	w.remote(w.starts[1])
	w.remote(w.starts[2])
	w.wantContent(w.dir("t-0"), name(w.starts[2]), w.logs[w.starts[2]])
}

// Another process takes the space that the reserve frees before tierfs can use it. Each step that
// needs space fails with a clear error, and succeeds once there is space.
func TestReserveIsStolen(t *testing.T) {
	w := newFullWorld(t, 2, 1, 3)
	w.fillDisk()
	given := 0
	w.step = func(s string) {
		if s == "reserve:give:done" {
			given++
			w.fillDisk()
		}
	}
	d := w.dir("t-0")
	for try := range 2 * reserveFiles {
		if err := w.upload("t-0", w.starts[3]); !errors.Is(err, unix.ENOSPC) {
			t.Fatalf("upload %d: %v", try, err)
		}
	}
	if given != reserveFiles {
		t.Errorf("%d files of %d were given back", given, reserveFiles)
	}
	if err := empty(first)(w.world); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("truncation of a remote segment: %v", err)
	}
	if free := w.freed(); free != 0 {
		t.Fatalf("%d blocks are free", free)
	}
	w.step = nil
	for start, log := range w.logs {
		w.wantContent(d, name(start), log)
	}
	w.reopen()
	w.do(os.Remove(filepath.Join(w.path, "fill-4096")))
	w.do(os.Remove(filepath.Join(w.path, fmt.Sprintf("fill-%d", 1<<20))))
	w.remote(w.starts[3])
	w.remakeReserve()
	w.do(w.v.Owner.Check(t.Context()))
	w.collectAll()
	if got, want := w.logObjects(), w.liveObjects(); !slices.Equal(got, want) {
		t.Errorf("the store has %v, named are %v", got, want)
	}
}

// A mount that finds an eviction interrupted between the truncation and the marker succeeds, even
// if the disk has no block for the marker.
func TestFullDiskLeavesEviction(t *testing.T) {
	w := newFullWorld(t, 0, 1, 0)
	first := name(w.starts[0])
	w.close()
	w.do(os.Rename(filepath.Join(w.path, "t-0", first), filepath.Join(w.path, "t-0", backing.RemoteName(first))))
	w.do(os.Truncate(filepath.Join(w.path, "t-0", backing.RemoteName(first)), 0))
	w.do(os.RemoveAll(filepath.Join(w.path, ".tierfs/reserve")))
	w.fillDisk()
	for range 2 {
		w.reopen()
		if state := w.segment("t-0", w.starts[0]).State; state != Rehydrating {
			t.Fatalf("the segment is %v", state)
		}
		w.wantContent(w.dir("t-0"), first, w.logs[w.starts[0]])
	}
	w.do(os.Remove(filepath.Join(w.path, fmt.Sprintf("fill-%d", 1<<20))))
	w.do(w.evict("t-0", w.starts[0]))
	if state := w.segment("t-0", w.starts[0]).State; state != Remote {
		t.Errorf("the segment is %v once there is free space", state)
	}
	w.wantContent(w.dir("t-0"), first, w.logs[w.starts[0]])
}

// Another process may take the blocks that an eviction frees before the marker is written.
func TestEvictionLosesItsBlock(t *testing.T) {
	w := newFullWorld(t, 0, 3, 1)
	w.fillDisk()
	for _, name := range w.listBacking(".tierfs/reserve") { // remove the reserve too
		w.do(os.Remove(filepath.Join(w.path, ".tierfs/reserve", name)))
	}
	w.fillDisk()
	eater, err := os.OpenFile(filepath.Join(w.path, "eater"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	w.do(err)
	stop, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		for block := bytes.Repeat([]byte{1}, 4096); ; {
			select {
			case <-stop:
				return
			default:
				_, _ = eater.Write(block)
			}
		}
	}()
	for _, start := range w.starts[:3] {
		err := w.evict("t-0", start)
		if state := w.segment("t-0", start).State; (err == nil && state != Remote) || (err != nil && (state != Rehydrating || !errors.Is(err, unix.ENOSPC))) {
			t.Errorf("segment %d is %v after %v", start, state, err)
		}
	}
	close(stop)
	<-ended
	w.do(eater.Close())
	w.fillDisk()
	for range 2 {
		d := w.dir("t-0")
		for start, log := range w.logs {
			w.wantContent(d, name(start), log)
		}
		w.reopen() // a full disk never fails a mount
	}
	w.do(os.Remove(filepath.Join(w.path, "eater")))
	for _, start := range w.starts[:3] {
		if w.segment("t-0", start).State != Remote {
			w.do(w.evict("t-0", start))
		}
		w.wantContent(w.dir("t-0"), name(start), w.logs[start])
	}
}
