//go:build nightly

package takeover

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/loopdisk"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/testutil/child"
	"github.com/tierfs/tierfs/internal/testutil/tiertest"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// TestTakeoverOnFullDisk takes over a mount whose disk, which also has the cache, is completely
// full.
func TestTakeoverOnFullDisk(t *testing.T) {
	t.Parallel()
	fixture.EachWriteMode(t, func(t *testing.T, mode string) {
		p := fixture.NewPlainIn(t, largeDisk(t), fixture.WithWriteMode(rig.FS(t.TempDir()), mode), "", "cold", "held")
		p.MountAs(mode)
		p.Evict()
		open, err := os.Open(p.View(p.SegmentsIn("cold")[0]))
		p.Must(err)
		defer open.Close()
		for round := range 3 {
			// also takes the space that tierfs has freed since
			p.Must(tiertest.Fill(p.Path(fmt.Sprint("fill-", round))))
			t.Logf("taken over after %v", p.KillDaemon())
			p.VerifyAll()
			p.Must(fixture.CheckContent(open, p.Logs[p.SegmentsIn("cold")[0]]))
		}
		for round := range 3 {
			p.Must(os.Remove(p.View(fmt.Sprint("fill-", round))))
		}
		// The space is freed once the kernel has forgotten the inodes.
		p.Eventually("there is free space", func() bool { return os.WriteFile(p.View("two"), make([]byte, 4096), 0o600) == nil })
		p.Must(open.Close())
		p.Stop()
	})
}

// TestHungDisk sends SIGKILL to a daemon that is blocked on its disk. The daemon cannot die until
// the disk resumes, no successor starts before it is dead, and nothing is lost. The test process
// keeps nothing open on the mount, because its forked children would block too.
func TestHungDisk(t *testing.T) {
	fixture.EachWriteMode(t, func(t *testing.T, mode string) {
		disk := largeDisk(t)
		p := fixture.NewPlainIn(t, disk, fixture.WithWriteMode(rig.FS(t.TempDir()), mode), "", "cold", "held")
		p.MountAs(mode)
		p.Evict()
		want, more := strings.Repeat("before. ", 1000), strings.Repeat("meanwhile. ", 1000)
		p.Must(os.WriteFile(p.View("written"), []byte(want), 0o644))
		pid, err := p.Daemon.PID(daemon.Serves)
		p.Must(err)

		thaw := loopdisk.Freeze(p.T, disk)
		writer := exec.Command("dd", "of="+p.View("written"), "bs=64k", "iflag=fullblock", "oflag=append", "conv=notrunc,fsync", "status=none")
		writer.Stdin = strings.NewReader(more)
		written, err := child.Start(writer)
		p.Must(err)
		t.Cleanup(func() { thaw(); _ = written.Kill() }) // it may have ended
		p.Eventually("the daemon waits for the disk", func() bool { return waits(pid) })
		p.Must(unix.Kill(pid, unix.SIGKILL))
		for until := time.Now().Add(2 * time.Second); time.Now().Before(until); time.Sleep(50 * time.Millisecond) {
			for other, role := range p.Daemon.Processes() {
				if role == daemon.Serves && other != pid {
					t.Fatalf("%d was started, and %d is not dead", other, pid)
				}
			}
			if !waits(pid) {
				t.Fatal("the daemon died: this shows nothing")
			}
		}
		if !written.Running() {
			t.Fatalf("a frozen disk has accepted bytes: %v", written.Err())
		}
		thaw()
		p.Must(p.Daemon.TakenOver(p.Ctx, 1))
		select {
		case <-written.Done():
			p.Must(written.Err())
		case <-time.After(wait.Timeout()):
			t.Fatal("the write in flight does not end")
		}
		p.VerifyAll()
		p.Stop()
		if got := p.Read("written"); string(got) != want+more {
			t.Errorf("the backing file has %d bytes instead of %d", len(got), len(want)+len(more))
		}
	})
}

// waits reports whether a thread of a process is in uninterruptible sleep.
func waits(pid int) bool {
	tasks, _ := os.ReadDir(fixture.ProcOf(pid, "task")) // empty if the process is dead
	for _, task := range tasks {
		stat, err := os.ReadFile(fixture.ProcOf(pid, "task/"+task.Name()+"/stat"))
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
