package fs

import (
	"fmt"
	"slices"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume"
)

// The kernel is asked to drop the oldest of the files that were only looked up. It is never asked
// to drop a file that was opened, and is not asked again if it cannot prune.
func TestPruneOldestUnopened(t *testing.T) {
	table := newNodes(t)
	table.unopened.limit = 16
	var nodes []uint64
	add := func(from, to int) {
		for i := from; i < to; i++ {
			n := table.enter(volume.Entry{Handle: linux.Handle{Type: 1, Bytes: fmt.Sprint(i)}, Stat: unix.Stat_t{Mode: unix.S_IFREG}})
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
