package integration

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/child"
	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/testutil/disktest"
	"github.com/tierfs/tierfs/internal/testutil/wait"
	"github.com/tierfs/tierfs/tier/tiertest"
)

// roomyDisk mounts a dedicated disk that is large enough for the write-back reserve, until the test
// ends.
func roomyDisk(t *testing.T) string {
	t.Helper()
	return disktest.Mount(t, disktest.Ext4, 320<<20, "")
}

// TestTakeoverOnFullDisk takes over a mount whose disk, which also has the cache, is completely
// full.
func TestTakeoverOnFullDisk(t *testing.T) {
	t.Parallel()
	eachWrites(t, func(t *testing.T, mode string) {
		p := newPlainIn(t, roomyDisk(t), writing(rig.FS(t.TempDir()), mode), "", "cold", "held")
		p.mountAs(mode)
		p.evict()
		open, err := os.Open(p.view(p.segmentsIn("cold")[0]))
		p.must(err)
		defer open.Close()
		for round := range 3 {
			// also takes the space that tierfs has freed since
			p.must(tiertest.Eat(p.path(fmt.Sprint("fill-", round))))
			t.Logf("taken over after %v", p.die())
			p.allWhole()
			p.must(holds(open, p.logs[p.segmentsIn("cold")[0]]))
		}
		for round := range 3 {
			p.must(os.Remove(p.view(fmt.Sprint("fill-", round))))
		}
		// The space is freed once the kernel has forgotten the inodes.
		p.eventually("there is room", func() bool { return os.WriteFile(p.view("two"), make([]byte, 4096), 0o600) == nil })
		p.must(open.Close())
		p.stop()
	})
}

// freezeMost limits how long a disk stays frozen. Processes that wait for the disk block in the
// kernel, and so do processes that inspect them.
const freezeMost = "60"

// freeze freezes the file system at path until thaw is called. Writers then block uninterruptibly
// in the kernel. A separate process does the freezing, and thaws the disk if this process exits or
// the time limit passes.
func (p *plain) freeze(path string) (thaw func()) {
	p.t.Helper()
	cmd := exec.Command("sh", "-c", `trap '' TERM INT HUP; fsfreeze -f "$0" && echo still && { timeout "$1" head -c 1; fsfreeze -u "$0"; }`, path, freezeMost)
	stdin, err := cmd.StdinPipe()
	p.must(err)
	stdout, err := cmd.StdoutPipe()
	p.must(err)
	cmd.SysProcAttr = &unix.SysProcAttr{Setpgid: true}
	p.must(cmd.Start())
	thaw = sync.OnceFunc(func() {
		_ = stdin.Close()
		_ = cmd.Wait() // with an error if the disk was not frozen
	})
	p.t.Cleanup(thaw)
	if line, err := bufio.NewReader(stdout).ReadString('\n'); line != "still\n" {
		p.t.Fatalf("the disk does not stand still: %q, %v", line, err)
	}
	return thaw
}

// TestHungDisk sends SIGKILL to a daemon that is blocked on its disk. The daemon cannot die until
// the disk resumes, no successor starts before it is dead, and nothing is lost. The test process
// keeps nothing open on the mount, because its forked children would block too.
func TestHungDisk(t *testing.T) {
	eachWrites(t, func(t *testing.T, mode string) {
		disk := roomyDisk(t)
		p := newPlainIn(t, disk, writing(rig.FS(t.TempDir()), mode), "", "cold", "held")
		p.mountAs(mode)
		p.evict()
		want, more := strings.Repeat("before. ", 1000), strings.Repeat("meanwhile. ", 1000)
		p.must(os.WriteFile(p.view("written"), []byte(want), 0o644))
		pid, err := p.daemon.PID(daemon.Serves)
		p.must(err)

		thaw := p.freeze(disk)
		writer := exec.Command("dd", "of="+p.view("written"), "bs=64k", "iflag=fullblock", "oflag=append", "conv=notrunc,fsync", "status=none")
		writer.Stdin = strings.NewReader(more)
		written, err := child.Start(writer)
		p.must(err)
		t.Cleanup(func() { thaw(); _ = written.Kill() }) // it may have ended
		p.eventually("the daemon waits for the disk", func() bool { return waits(pid) })
		p.must(unix.Kill(pid, unix.SIGKILL))
		for until := time.Now().Add(2 * time.Second); time.Now().Before(until); time.Sleep(50 * time.Millisecond) {
			for other, role := range p.daemon.Processes() {
				if role == daemon.Serves && other != pid {
					t.Fatalf("%d was started, and %d is not dead", other, pid)
				}
			}
			if !waits(pid) {
				t.Fatal("the daemon died: this shows nothing")
			}
		}
		if !written.Running() {
			t.Fatalf("a disk that stands still has taken bytes: %v", written.Err())
		}
		thaw()
		p.must(p.daemon.TakenOver(p.ctx, 1))
		select {
		case <-written.Done():
			p.must(written.Err())
		case <-time.After(wait.Timeout()):
			t.Fatal("what was under way does not end")
		}
		p.allWhole()
		p.stop()
		if got := p.read("written"); string(got) != want+more {
			t.Errorf("below are %d bytes instead of %d", len(got), len(want)+len(more))
		}
	})
}

// waits reports whether a thread of a process is in uninterruptible sleep.
func waits(pid int) bool {
	tasks, _ := os.ReadDir(procOf(pid, "task")) // empty if the process is dead
	for _, task := range tasks {
		stat, err := os.ReadFile(procOf(pid, "task/"+task.Name()+"/stat"))
		if err != nil {
			continue
		}
		_, rest, _ := strings.Cut(string(stat), ") ")
		if strings.HasPrefix(rest, "D") {
			return true
		}
	}
	return false
}
