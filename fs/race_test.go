//go:build system

package fs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/testutil/seedtest"
	"github.com/tierfs/tierfs/internal/testutil/wait"
	"github.com/tierfs/tierfs/internal/volume"
)

// raced is a name that threads of a broker and the background use in parallel. Its lock stands for
// the broker's own locks.
type raced struct {
	sync.RWMutex
	path        string
	turn        int
	*racedInode // nil if the name is missing
}

type racedInode struct{ data []byte }

type race struct {
	m    *tieredMount
	all  []*raced
	done sync.Map // how often each operation was done, as *atomic.Int64

	handlesMu sync.Mutex // guards held
	handles   []racedHandle
}

// racedHandle is an open file, whose name may have changed.
type racedHandle struct {
	r  *raced
	fd int
	*racedInode
}

// Threads change, link, replace, unlink and create the same few segments through a mount, and read
// them by name and through old handles, while the background uploads, evicts, rehydrates and
// deletes. Every read, and finally the backing files and the store, must match a model.
func TestRaces(t *testing.T) {
	const segments, size = 4, 50000
	c := &race{m: tieredTest(t)}
	c.m.fill(segments, size)
	for i := range segments {
		c.all = append(c.all, &raced{path: c.m.path(segmentPath(i * 1000)), racedInode: &racedInode{pattern(size, byte(i))}})
	}
	seed := seedtest.Seed(t)
	length := 2 * time.Second
	if os.Getenv("TIERFS_SOAK") != "" {
		length = time.Minute
	}
	ctx, stop := context.WithTimeout(t.Context(), wait.Timeout()+length)
	defer stop()
	begin := time.Now()
	var hands sync.WaitGroup
	for i, hand := range []struct {
		does string
		step func(context.Context, *rand.Rand) error
	}{
		{"change", c.change}, {"change", c.change}, {"change", c.change}, {"read", c.read}, {"read of a handle", c.useHandle}, {"read of a handle", c.useHandle},
		{"evict", c.tierOut}, {"rehydrate", c.rehydrate}, {"collect", c.collectGarbage},
	} {
		hands.Go(func() {
			random := rand.New(rand.NewPCG(seed, uint64(i)))
			for ctx.Err() == nil && (time.Since(begin) < length || !c.enough()) {
				if time.Since(begin) > length && c.enoughOf(hand.does) {
					time.Sleep(100 * time.Millisecond) // a segment that changes all the time is never evicted
				}
				if err := hand.step(ctx, random); err != nil && ctx.Err() == nil {
					t.Error(err)
					stop()
				}
			}
		})
	}
	hands.Wait()
	c.checkEnd(t)
}

func (c *race) checkEnd(t *testing.T) {
	for _, h := range c.handles {
		check(t, unix.Close(h.fd))
	}
	for _, r := range c.all {
		check(t, c.matchesModel(r))
	}
	wait.Eventually(t, "the closes have come", func() bool { // the kernel sends them after close(2) has returned
		check(t, c.collectGarbage(t.Context(), nil))
		held := 0
		for _, s := range c.m.volume.Table.Partitions()[0].Segments() {
			if s.CountsAsUploaded() {
				held++
			}
		}
		return len(c.m.store.Keys()) == held+2 // plus the owner object and its heartbeat
	})
	for _, s := range c.m.volume.Table.Partitions()[0].Segments() {
		check(t, c.m.volume.Transfers.Rehydrate(t.Context(), s.File))
	}
	for _, r := range c.all {
		if r.racedInode == nil {
			continue
		}
		got, err := os.ReadFile(strings.Replace(r.path, c.m.mnt, c.m.backingDir, 1))
		check(t, err)
		if !bytes.Equal(got, r.data) {
			t.Errorf("%s: the backing file differs", r.path)
		}
	}
	if !c.enough() {
		t.Error("too little was done")
	}
	c.done.Range(func(what, n any) bool {
		t.Logf("%s: %d", what, n.(*atomic.Int64).Load())
		return true
	})
}

// enough reports whether every operation was done a few times.
func (c *race) enough() bool {
	for _, what := range []string{"change", "read", "read of a handle", "evict", "rehydrate", "collect"} {
		if !c.enoughOf(what) {
			return false
		}
	}
	return true
}

func (c *race) enoughOf(what string) bool {
	n, ok := c.done.Load(what)
	return ok && n.(*atomic.Int64).Load() >= 5
}

func (c *race) count(what string, n int) {
	have, _ := c.done.LoadOrStore(what, new(atomic.Int64))
	have.(*atomic.Int64).Add(int64(n))
}

func (c *race) tierOut(ctx context.Context, _ *rand.Rand) error {
	n, err := c.m.tryTierOut(ctx)
	if n > 0 {
		c.count("evict", n)
	}
	return err
}

func (c *race) rehydrate(ctx context.Context, r *rand.Rand) error {
	time.Sleep(time.Duration(r.IntN(20)) * time.Millisecond) // so that segments stay remote for a while
	all := c.m.volume.Table.Partitions()[0].Segments()
	s := all[r.IntN(len(all))]
	if s.State != volume.Remote {
		return nil
	}
	c.count("rehydrate", 1)
	if err := c.m.volume.Transfers.Rehydrate(ctx, s.File); !harmless(err) {
		return fmt.Errorf("rehydrate: %w", err)
	}
	return nil
}

func (c *race) collectGarbage(ctx context.Context, _ *rand.Rand) error {
	due, _ := c.m.volume.Deletions.Due(time.Now().Add(time.Hour), 100)
	n, err := c.m.volume.Collector.Collect(ctx, due)
	if n > 0 {
		c.count("collect", n)
	}
	return err
}

func (c *race) read(_ context.Context, r *rand.Rand) error {
	f := c.all[r.IntN(len(c.all))]
	f.RLock()
	defer f.RUnlock()
	c.count("read", 1)
	return c.matchesModel(f)
}

// matchesModel compares the file under a name with the model. The caller holds the lock of the name.
func (c *race) matchesModel(f *raced) error {
	fd, err := unix.Open(f.path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if f.racedInode == nil {
		if err == nil {
			_ = unix.Close(fd)
		}
		if !errors.Is(err, unix.ENOENT) {
			return fmt.Errorf("%s is unlinked, its open gives %v", f.path, err)
		}
		return nil
	}
	if err != nil {
		return fmt.Errorf("%s: %w", f.path, err)
	}
	defer unix.Close(fd)
	if err := f.racedInode.same(fd); err != nil {
		return fmt.Errorf("%s: %w", f.path, err)
	}
	return nil
}

// same compares all bytes of an inode with the model, without the kernel's cached pages.
func (i *racedInode) same(fd int) error {
	_ = unix.Fadvise(fd, 0, 0, unix.FADV_DONTNEED)
	got := make([]byte, len(i.data)+1)
	for n := 0; ; {
		k, err := unix.Pread(fd, got[n:], int64(n))
		n += max(k, 0)
		if err != nil || k == 0 {
			return errors.Join(err, same(got[:n], i.data, 0))
		}
	}
}

// useHandle opens a file, reads through an open one, or closes one.
func (c *race) useHandle(_ context.Context, r *rand.Rand) error {
	c.handlesMu.Lock()
	defer c.handlesMu.Unlock()
	switch n := r.IntN(20); {
	case n == 0 || len(c.handles) == 0:
		f := c.all[r.IntN(len(c.all))]
		f.RLock()
		defer f.RUnlock()
		if f.racedInode == nil {
			return nil
		}
		fd, err := unix.Open(f.path, unix.O_RDWR|unix.O_CLOEXEC, 0)
		if err == nil {
			c.handles = append(c.handles, racedHandle{f, fd, f.racedInode})
		}
		return err
	case n == 1 || len(c.handles) > 10:
		h := c.handles[0]
		c.handles = c.handles[1:]
		return unix.Close(h.fd)
	}
	h := c.handles[r.IntN(len(c.handles))]
	h.r.RLock()
	defer h.r.RUnlock()
	c.count("read of a handle", 1)
	if err := h.same(h.fd); err != nil {
		return fmt.Errorf("a handle of %s: %w", h.r.path, err)
	}
	return nil
}
