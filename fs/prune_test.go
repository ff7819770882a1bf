package fs

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/testutil/wait"
	"github.com/tierfs/tierfs/internal/volume/segments"
)

// The kernel is asked to drop the oldest of the files that were only looked up. It is never asked
// to drop a file that was opened, and is not asked again if it cannot prune.
func TestPruneOldestUnopened(t *testing.T) {
	table := newNodes(t)
	table.unopened.limit = 16
	var nodes []uint64
	add := func(from, to int) {
		for i := from; i < to; i++ {
			n := table.enter(segments.Entry{Handle: handle.Handle{Type: 1, Bytes: fmt.Sprint(i)}, Stat: unix.Stat_t{Mode: unix.S_IFREG}})
			nodes = append(nodes, n.id)
			if i%4 == 0 {
				table.opened(n)
			}
		}
	}
	var pruned []uint64
	answer := fuse.OK
	prune := func() bool {
		return table.prune(func(of []uint64) fuse.Status { pruned = append(pruned, of...); return answer })
	}
	add(0, 20)
	if len(table.unopened.tooMany) > 0 {
		t.Error("15 files are too many")
	}
	add(20, 24) // 18 are unopened now
	if len(table.unopened.tooMany) != 1 || !prune() || !slices.Equal(pruned, []uint64{nodes[1], nodes[2], nodes[3], nodes[5]}) {
		t.Errorf("asked to drop %v of %v", pruned, nodes)
	}
	for range 100 { // they come and go
		add(25, 26)
		table.forget(nodes[len(nodes)-1], 1)
	}
	if n := len(table.unopened.order); n > 3*table.unopened.limit || table.unopened.count != 14 {
		t.Errorf("%d numbers are kept for %d nodes", n, table.unopened.count)
	}
	add(30, 40)
	answer = fuse.EINVAL
	if prune() {
		t.Error("an old kernel is asked again")
	}
	add(40, 80)
	if len(table.unopened.order) != 0 || prune() {
		t.Error("nodes are still counted for an old kernel")
	}
}

// A scan of very many files leaves the daemon with few nodes, and open files keep theirs.
func TestPruneInKernel(t *testing.T) {
	const files, most = 2000, 200
	m := mountTest(t, func(c *mountConfig) {
		c.prepare = func(src string) {
			for i := range files {
				check(t, os.WriteFile(filepath.Join(src, fmt.Sprint("f", i)), []byte("bytes"), 0o644))
			}
		}
	})
	if m.server.device.PruneNotify(nil) == fuse.EINVAL {
		t.Skip("needs Linux 6.18")
	}
	table := m.server.fs.inodes
	table.mu.Lock()
	table.unopened.limit = most
	table.mu.Unlock()
	open, err := os.Open(filepath.Join(m.mnt, "f0"))
	check(t, err)
	defer open.Close()
	for range 2 { // the second time they are looked up again
		for i := range files {
			if info, err := os.Stat(filepath.Join(m.mnt, fmt.Sprint("f", i))); err != nil || info.Size() != 5 {
				t.Fatal(info, err)
			}
		}
		wait.Eventually(t, "the kernel to forget inodes", func() bool { return table.size() <= most+10 })
	}
	b := make([]byte, 5)
	if _, err := open.ReadAt(b, 0); err != nil || string(b) != "bytes" {
		t.Errorf("read %q, %v", b, err)
	}
}
