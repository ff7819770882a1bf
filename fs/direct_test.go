package fs

import (
	"os/exec"
	"testing"
)

// Reads with O_DIRECT that one thread has queued wait for the store side by side.
func TestQueuedDirectReads(t *testing.T) {
	m := tieredTest(t, func(c *mountConfig) { c.options.FetchTimeout = -1 })
	m.fill(1, 4<<20)
	m.tierOut()
	store := m.hang()
	fio := launch(t, exec.Command("fio", "--name=job", "--filename="+m.path(segmentPath(0)), "--readonly", "--rw=randread", "--bs=64k",
		"--ioengine=libaio", "--direct=1", "--iodepth=8"))
	m.waitFor("eight reads", func() bool { return m.cache.Stats().Waiting == 8 })
	store.back()
	check(t, <-fio.ended)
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
