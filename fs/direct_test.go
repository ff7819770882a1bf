package fs

import (
	"bytes"
	"fmt"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// O_DIRECT reads that one thread has queued wait for the store concurrently, however low the limit
// on blocking reads is.
func TestQueuedDirectReads(t *testing.T) {
	m := tieredTest(t, func(c *mountConfig) { c.options.FetchTimeout, c.options.MaxBlocked = -1, 1 })
	m.fill(1, 4<<20)
	m.tierOut()
	store := m.hang()
	fio := launch(t, command("fio", "--name=job", "--filename="+m.path(segmentPath(0)), "--readonly", "--rw=randread", "--bs=64k",
		"--ioengine=libaio", "--direct=1", "--iodepth=40"))
	wait.Eventually(t, "all reads", func() bool {
		return m.cache.Stats().Waiting == maxDirectRequests && m.server.fs.direct.queuedReads.Load() == 40-maxDirectRequests
	})
	store.resume()
	check(t, <-fio.ended)
}

// Direct reads that wait for the store share one limit across all handles.
func TestDirectReadsOfManyHandles(t *testing.T) {
	m := tieredTest(t, func(c *mountConfig) { c.options.FetchTimeout = -1 })
	m.fill(1, 4<<20)
	m.tierOut()
	store := m.hang()
	fio := launch(t, command("fio", "--name=job", "--filename="+m.path(segmentPath(0)), "--readonly", "--rw=randread", "--bs=64k", "--thread",
		"--ioengine=libaio", "--direct=1", fmt.Sprint("--iodepth=", maxDirectRequests), fmt.Sprint("--numjobs=", maxDirectColdReads/maxDirectRequests+1)))
	wait.Eventually(t, "all reads", func() bool {
		return m.cache.Stats().Waiting == maxDirectColdReads && m.server.fs.direct.queuedReads.Load() == maxDirectRequests
	})
	store.resume()
	check(t, <-fio.ended)
}

// Queued direct reads fail only if there is no progress and they are so many that they could block
// write-back.
func TestManyDirectReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mount directLoad
		var reads directReads
		for range maxBackground {
			go reads.acquire(&mount, maxDirectRequests)
			time.Sleep(time.Microsecond)
		}
		for range 10 {
			reads.served.Add(1)
			time.Sleep(directQueueTimeout / 2)
		}
		if n := mount.queuedReads.Load(); n != maxBackground-maxDirectRequests {
			t.Errorf("%d wait while others are served", n)
		}
		time.Sleep(time.Minute)
		left := mount.queuedReads.Load()
		if left != maxDirectQueued {
			t.Errorf("%d wait while nothing moves", left)
		}
		for range left {
			<-reads.running
		}
	})
}

// A queued direct read fails without being tried if a read ahead of it fails, or if too many reads
// are queued and none completes.
func TestQueuedDirectReadFails(t *testing.T) {
	for name, event := range map[string]func(*fileSystem, *openFile){
		"a read fails":   func(_ *fileSystem, o *openFile) { o.direct.release(fuse.EIO) },
		"too many queue": func(f *fileSystem, _ *openFile) { f.direct.queuedReads.Add(maxDirectQueued) },
	} {
		synctest.Test(t, func(t *testing.T) {
			f, o := &fileSystem{}, &openFile{} // without a file, a read that is tried panics
			for range maxDirectRequests {
				o.direct.acquire(&f.direct, maxDirectRequests)
			}
			result := make(chan fuse.Status, 1)
			go func() {
				_, code := f.readDirect(nil, &fuse.ReadIn{}, o, nil)
				result <- code
			}()
			time.Sleep(10 * directQueueTimeout)
			if len(result) > 0 {
				t.Fatalf("%s: the read did not wait", name)
			}
			event(f, o)
			if code := <-result; code != fuse.EIO {
				t.Errorf("%s: %v", name, code)
			}
		})
	}
}

// Direct writes beyond the limit stay in the kernel while the disk is blocked, and complete later.
func TestQueuedDirectWrites(t *testing.T) {
	inBothModes(t, func(t *testing.T, mode func(*mountConfig)) {
		const queued, size = 16 * maxDirectRequests, 16 * maxDirectRequests * 4096
		m := mountTest(t, mode)
		check(t, os.WriteFile(m.path("f"), make([]byte, size), 0o644))
		m.waitReleased()
		file, err := os.Open(m.path("f"))
		check(t, err)
		defer file.Close()
		disk := &m.server.fs.handles.all()[0].node.writing
		disk.Lock()
		fio := launch(t, command("fio", "--name=job", "--filename="+m.path("f"), "--rw=write", "--bs=4k", "--buffer_pattern=0x78",
			"--ioengine=libaio", "--direct=1", fmt.Sprint("--iodepth=", queued)))
		var writes int
		wait.Eventually(t, "no goroutine reads requests", func() bool {
			d := m.server.device
			d.mu.Lock()
			defer d.mu.Unlock()
			writes = int(m.server.fs.direct.writes.Load())
			return writes == d.running || writes == queued
		})
		disk.Unlock()
		if writes < maxDirectRequests || writes == queued { // goroutines that were already reading exceed the limit
			t.Errorf("%d of %d writes were accepted, the limit is %d", writes, queued, maxDirectRequests)
		}
		check(t, <-fio.ended)
		if got, err := os.ReadFile(m.backing("f")); err != nil || !bytes.Equal(got, bytes.Repeat([]byte("x"), size)) {
			t.Errorf("the backing file has other bytes: %v", err)
		}
	})
}

// A direct read continues when the thread that queued it exits, as an idle io_uring worker does.
// Other requests are canceled in that case.
func TestCallerThatHasEnded(t *testing.T) {
	ended := command("true")
	check(t, ended.Run())
	for _, direct := range []bool{false, true} {
		r := request{pid: uint32(ended.Process.Pid), direct: direct}
		if got := r.callerKilled(); got == direct {
			t.Errorf("direct %v: the caller counts as killed: %v", direct, got)
		}
	}
}
