//go:build system

package fs

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/coldread"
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
		return m.cache.Stats().Waiting == maxDirectRequests
	})
	store.resume()
	check(t, <-fio.ended)
}

// queueLength returns the kernel's limit on the background requests of a mount.
func (m *tieredMount) queueLength() int { return m.queueLimit("max_background") }

func (m *tieredMount) queueLimit(name string) (length int) {
	dir, err := openConnection(m.server.Device())
	check(m.t, err)
	defer unix.Close(dir)
	text, err := os.ReadFile(procPath(dir) + "/" + name)
	check(m.t, err)
	_, err = fmt.Sscan(string(text), &length)
	check(m.t, err)
	return length
}

// queueReads starts jobs that each queue 64 direct reads.
func (m *tieredMount) queueReads(t *testing.T, jobs int) launched {
	return launch(t, command("fio", "--name=job", "--filename="+m.path(segmentPath(0)), "--readonly", "--rw=randread", "--bs=4k", "--thread",
		"--ioengine=libaio", "--direct=1", "--iodepth=64", "--number_ios=64", fmt.Sprint("--numjobs=", jobs), "--output=/dev/null"))
}

// The kernel's queue grows with the reads that wait for the store, so none fails, and write-back continues.
func TestQueueGrowsWithWaitingReads(t *testing.T) {
	const jobs = 40
	m := tieredTest(t, func(c *mountConfig) { c.options.FetchTimeout, c.writeback = -1, true })
	m.fill(1, 4<<20)
	m.tierOut()
	store := m.hang()
	fio := m.queueReads(t, jobs)
	wait.Eventually(t, "all reads", func() bool { return m.queueLength() == jobs*64+maxBackground-coldread.BacklogShare })
	check(t, os.WriteFile(m.path("written"), make([]byte, 1<<20), 0o644))

	store.resume()
	check(t, <-fio.ended)
	wait.Eventually(t, "the queue shrinks", func() bool { return m.queueLength() == maxBackground })
}

// If more reads wait for a silent store than the queue can grow to hold, the excess fails.
func TestDirectReadsBeyondTheBacklog(t *testing.T) {
	m := tieredTest(t, func(c *mountConfig) { c.options.FetchTimeout, c.writeback = -1, true })
	m.fill(1, 4<<20)
	m.tierOut()
	store := m.hang()
	fio := m.queueReads(t, (maxBacklog+maxBackground)/64)
	wait.Eventually(t, "the excess fails", func() bool { return m.server.ReadFailures().Reads > 0 })
	wait.Eventually(t, "the kernel continues its periodic write-back", func() bool {
		return m.queueLimit("congestion_threshold") > m.queueLength()
	})
	check(t, os.WriteFile(m.path("written"), make([]byte, 1<<20), 0o644))

	if f := m.server.ReadFailures(); !strings.Contains(f.Error, coldread.ErrBacklog.Error()) {
		t.Errorf("the failures are %+v", f)
	}
	store.resume()
	if <-fio.ended == nil {
		t.Error("fio has seen no error")
	}
}

// A queued direct read fails without being tried if a read ahead of it fails. A large call therefore
// waits for an unreachable store only once.
func TestQueuedDirectReadFails(t *testing.T) {
	const size = 4 * maxDirectRequests * 4096
	m := tieredTest(t, func(c *mountConfig) { c.options.FetchTimeout = time.Second })
	m.fill(1, size)
	m.tierOut()
	defer m.hang().resume()
	fio := launch(t, command("fio", "--name=job", "--filename="+m.path(segmentPath(0)), "--readonly", "--rw=read", "--bs=4k",
		"--ioengine=libaio", "--direct=1", fmt.Sprint("--iodepth=", size/4096), "--output=/dev/null"))
	if <-fio.ended == nil {
		t.Error("fio has seen no error")
	}
	if n := m.server.ReadFailures().Reads; n != maxDirectRequests {
		t.Errorf("%d READs have waited for the store", n)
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
			writes = int(m.server.fs.direct.writes.Load())
			running, _ := m.server.device.Goroutines()
			return writes == running || writes == queued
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
