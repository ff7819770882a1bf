//go:build nightly

package coldread

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/internal/testutil/child"
)

// manyReaders is the number of concurrent readers. All must wait for the store at once, so it may
// not exceed BacklogShare of package internal/coldread.
const manyReaders = 256

// TestManyReaders has many readers wait for a slow store concurrently. Each gets the correct bytes,
// and the daemon's memory stays within one buffer per READ plus the cache's documented usage.
func TestManyReaders(t *testing.T) {
	t.Parallel()
	store, faults := fixture.FaultyStore(t)
	store.Env = append(store.Env, fixture.GCVariable+"=")
	settings := "[fetch]\ntimeout = \"5 m\"\n" // the store is silent until all readers wait
	p := fixture.NewPlain(t, store, settings, "large-a", "large-b", "large-c", "large-d")
	p.Daemon.SetBinary(fixture.Binary) // the race detector needs memory of its own
	p.Mount()
	p.Evict()
	faults.Bandwidth(0)
	p.Must(faults.Set(p.Ctx, proxy.Slow))
	for _, c := range []struct {
		name   string
		topics []string
		flags  int
		size   int   // of a read
		most   int64 // MiB
	}{
		{"buffered, 64 KiB", []string{"large-a", "large-b"}, 0, 64 << 10, 150},
		{"direct, 1 MiB", []string{"large-c", "large-d"}, unix.O_DIRECT, 1 << 20, 150 + manyReaders},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := p.In(t)
			var names []string
			for _, topic := range c.topics {
				names = append(names, p.SegmentsIn(topic)[:fixture.SegmentsPerPartition-1]...)
			}
			faults.Latency(time.Minute) // until they wait
			var all sync.WaitGroup
			finish := func() {
				faults.Latency(10 * time.Millisecond)
				all.Wait()
			}
			defer finish()
			for i := range manyReaders {
				name := names[i%len(names)]
				offsets := readerOffsets(i, len(names), len(p.Logs[name])-c.size)
				all.Go(func() {
					if err := verifyReads(p.View(name), p.Logs[name], c.flags, c.size, offsets); err != nil {
						t.Errorf("%s: %v", name, err)
					}
				})
			}
			p.Eventually("all readers wait", func() bool { return p.Metric("tierfs_cold_reads_waiting") >= manyReaders })
			finish()
			pid, err := p.Daemon.PID(daemon.Serves)
			p.Must(err)
			peak, err := child.Status(pid, "VmHWM")
			p.Must(err)
			t.Logf("at most %d MiB", peak>>10)
			if peak>>10 > c.most {
				t.Errorf("the daemon took %d MiB, more than %d", peak>>10, c.most)
			}
		})
	}
	p.Stop()
}

// readerOffsets returns the page-aligned offsets, at most last, at which reader i reads one of the
// given number of files.
//
// Buffered reads of the same pages share one READ. The first offsets of a file's readers are
// therefore evenly spaced, and none is 0, where the kernel would read ahead into the next reader's
// pages. The other offsets are random.
func readerOffsets(i, files, last int) []int {
	spacing := last / (manyReaders/files + 1)
	offsets, r := []int{(i/files + 1) * spacing &^ 4095}, rand.New(rand.NewPCG(uint64(i), 0))
	for range 3 {
		offsets = append(offsets, r.IntN(last)&^4095)
	}
	return offsets
}

// verifyReads reads size bytes at each offset of a file and compares them with want.
func verifyReads(path string, want []byte, flags, size int, offsets []int) error {
	f, err := os.OpenFile(path, os.O_RDONLY|flags, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	got := aligned(size)
	for _, off := range offsets {
		if err := readFull(f, got, off); err != nil {
			return err
		}
		if !bytes.Equal(got, want[off:off+size]) {
			return fmt.Errorf("other bytes at %d", off)
		}
	}
	return nil
}
