package fs

import (
	"log/slog"
	"sync"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs/session"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume"
)

// newNodes returns an empty table of inodes.
func newNodes(t *testing.T) *testNodes {
	t.Helper()
	m, err := session.NewTable()
	check(t, err)
	t.Cleanup(func() { check(t, m.Close()) })
	root := volume.Dir{FD: -1, Handle: linux.Handle{Type: 1, Bytes: "root"}}
	return &testNodes{t, newInodeTable(root, m, &fakeKeeper{kept: map[string]int{}}, slog.New(slog.DiscardHandler))}
}

type testNodes struct {
	t *testing.T
	*inodeTable
}

func (n *testNodes) enter(e volume.Entry) *node {
	got, err := n.inodeTable.add(e)
	if err != nil {
		n.t.Error(err)
	}
	return got
}

func entryOf(h string) volume.Entry {
	return volume.Entry{Handle: linux.Handle{Type: 1, Bytes: h}, Stat: unix.Stat_t{Mode: unix.S_IFDIR | 0o755}}
}

// An inode has one node until its last lookup is forgotten; numbers are not used again,
// and the root stays.
func TestInodeTable(t *testing.T) {
	table := newNodes(t)
	a := table.enter(entryOf("a"))
	if again := table.enter(entryOf("a")); again != a {
		t.Error("two nodes of one inode")
	}
	b := table.enter(entryOf("b"))
	if a.id == b.id || a.id == fuse.FUSE_ROOT_ID {
		t.Errorf("numbers %d and %d", a.id, b.id)
	}
	table.forget(a.id, 1)
	if table.get(a.id) != a {
		t.Error("forgotten before the last lookup")
	}
	table.forget(a.id, 1)
	if table.get(a.id) != nil || table.find(a.handle()) != nil {
		t.Error("not forgotten")
	}
	if c := table.enter(entryOf("a")); c.id <= b.id {
		t.Errorf("number %d is used again", c.id)
	}
	table.forget(b.id, 7) // more than its lookups
	table.forget(b.id, 1)
	table.forget(fuse.FUSE_ROOT_ID, 1)
	if table.get(fuse.FUSE_ROOT_ID) == nil || table.size() != 2 {
		t.Errorf("%d inodes left", table.size())
	}
}

// Concurrent lookups and forgets of the same inodes leave no node behind.
func TestInodeTableInParallel(t *testing.T) {
	table := newNodes(t)
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for i := range 1000 {
				n := table.enter(entryOf(string(rune('a' + i%3))))
				table.forget(n.id, 1)
			}
		})
	}
	wg.Wait()
	if table.size() != 1 {
		t.Errorf("%d inodes left", table.size())
	}
}

type fakeKernel struct {
	notified chan uint64
	release  chan struct{}
}

func (k *fakeKernel) InodeNotify(node uint64, off, length int64) fuse.Status {
	if off != attrsOnly || length != 0 {
		node = 0
	}
	k.notified <- node
	<-k.release
	return fuse.OK
}

func (k *fakeKernel) EpochNotify() fuse.Status { return k.InodeNotify(allNames, attrsOnly, 0) }

func (k *fakeKernel) PruneNotify([]uint64) fuse.Status { return fuse.EINVAL }

// allNames is what a fakeKernel records for an EpochNotify, instead of a node.
const allNames = 1 << 40

// A notification that blocks in the kernel blocks no other goroutine. Changes during that time are
// sent afterwards, each once.
func TestNotifier(t *testing.T) {
	table := newNodes(t)
	a, b := table.enter(entryOf("a")), table.enter(entryOf("b"))
	k := &fakeKernel{notified: make(chan uint64), release: make(chan struct{})}
	n := newNotifier(table.inodeTable, nil)
	n.kernel = k
	go n.run()
	n.changed(a.handle())
	if got := <-k.notified; got != a.id {
		t.Errorf("told %d, want %d", got, a.id)
	}
	n.changed(linux.Handle{Type: 1, Bytes: "unknown"})
	n.changed(b.handle())
	n.changed(b.handle())
	k.release <- struct{}{}
	if got := <-k.notified; got != b.id {
		t.Errorf("told %d, want %d", got, b.id)
	}
	n.namesChanged()
	n.namesChanged()
	k.release <- struct{}{}
	if got := <-k.notified; got != allNames {
		t.Errorf("told %d, want all names", got)
	}
	k.release <- struct{}{}
	n.stop()
}

// The backing file is always opened for reading too, and keeps the caller's sync flags but not
// O_APPEND, O_TRUNC or O_DIRECT.
func TestBackingFlags(t *testing.T) {
	for flags, want := range map[uint32]int{
		unix.O_RDONLY:                                 unix.O_RDONLY,
		unix.O_WRONLY | unix.O_APPEND:                 unix.O_RDWR,
		unix.O_RDWR | unix.O_CREAT | unix.O_TRUNC:     unix.O_RDWR,
		unix.O_RDWR | unix.O_DIRECT | unix.O_EXCL:     unix.O_RDWR,
		unix.O_WRONLY | unix.O_SYNC:                   unix.O_RDWR | unix.O_SYNC,
		unix.O_WRONLY | unix.O_DSYNC | unix.O_NOATIME: unix.O_RDWR | unix.O_DSYNC,
	} {
		if got := backingFlags(flags); got != want|unix.O_NOFOLLOW|unix.O_CLOEXEC {
			t.Errorf("%#o: got %#o", flags, got)
		}
	}
}
