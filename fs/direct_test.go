package fs

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"testing"
	"testing/synctest"
	"time"
)

// Reads with O_DIRECT that one thread has queued wait for the store side by side, however few reads may block.
func TestQueuedDirectReads(t *testing.T) {
	m := tieredTest(t, func(c *mountConfig) { c.options.FetchTimeout, c.options.MaxBlocked = -1, 1 })
	m.fill(1, 4<<20)
	m.tierOut()
	store := m.hang()
	fio := launch(t, exec.Command("fio", "--name=job", "--filename="+m.path(segmentPath(0)), "--readonly", "--rw=randread", "--bs=64k",
		"--ioengine=libaio", "--direct=1", "--iodepth=40"))
	m.waitFor("all reads", func() bool {
		return m.cache.Stats().Waiting == directAtOnce && m.server.fs.direct.queuedReads.Load() == 40-directAtOnce
	})
	store.back()
	check(t, <-fio.ended)
}

// Direct reads of many handles that wait for the store have a limit together.
func TestDirectReadsOfManyHandles(t *testing.T) {
	m := tieredTest(t, func(c *mountConfig) { c.options.FetchTimeout = -1 })
	m.fill(1, 4<<20)
	m.tierOut()
	store := m.hang()
	fio := launch(t, exec.Command("fio", "--name=job", "--filename="+m.path(segmentPath(0)), "--readonly", "--rw=randread", "--bs=64k", "--thread",
		"--ioengine=libaio", "--direct=1", fmt.Sprint("--iodepth=", directAtOnce), fmt.Sprint("--numjobs=", directCold/directAtOnce+1)))
	m.waitFor("all reads", func() bool {
		return m.cache.Stats().Waiting == directCold && m.server.fs.direct.queuedReads.Load() == directAtOnce
	})
	store.back()
	check(t, <-fio.ended)
}

// One call with O_DIRECT that has more pieces than are carried out at once moves the right bytes: out of the store, and into a local file.
func TestLargeDirectCalls(t *testing.T) {
	inBothModes(t, func(t *testing.T, mode func(*mountConfig)) {
		const size = (directAtOnce + 16) << 20
		m := tieredTest(t, mode, func(c *mountConfig) { c.options.FetchTimeout = -1 })
		m.fill(1, size)
		m.tierOut()
		target := m.path("copy")
		check(t, <-launch(t, exec.Command("dd", "if="+m.path(segmentPath(0)), "of="+target, "bs=64M", "iflag=direct", "oflag=direct", "status=none")).ended)
		if got, err := os.ReadFile(target); err != nil || !bytes.Equal(got, pattern(size, 0)) {
			t.Errorf("the copy has %d bytes, and differs: %v", len(got), err)
		}
	})
}

// Direct reads that wait for their turn give up only if nothing moves and they are so many that the kernel could send no gathered writes.
func TestCrowdOfDirectReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mount directLoad
		var reads directReads
		for range maxBackground {
			go reads.enter(&mount, directAtOnce)
			time.Sleep(time.Microsecond)
		}
		for range 10 {
			reads.served.Add(1)
			time.Sleep(directPatience / 2)
		}
		if n := mount.queuedReads.Load(); n != maxBackground-directAtOnce {
			t.Errorf("%d wait while others are served", n)
		}
		time.Sleep(time.Minute)
		left := mount.queuedReads.Load()
		if left != directCrowd {
			t.Errorf("%d wait while nothing moves", left)
		}
		for range left {
			<-reads.running
		}
	})
}

// A direct read goes on when the thread that has queued it ends, as an idle worker of an io_uring does. Other requests end then.
func TestCallerThatHasEnded(t *testing.T) {
	ended := exec.Command("true")
	check(t, ended.Run())
	for _, direct := range []bool{false, true} {
		r := request{pid: uint32(ended.Process.Pid), direct: direct}
		if got := r.callerKilled(); got == direct {
			t.Errorf("direct %v: the caller counts as killed: %v", direct, got)
		}
	}
}
