//go:build ci

package fs

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs/session"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// Servers of one file are killed one after the other, at all steps of a request: when it was read,
// in the middle of the change, before the answer, and after it. The writer notices nothing: no call
// fails, and what it reads is what it wrote last.
func TestKilledServers(t *testing.T) {
	for name, writeback := range map[string]bool{"through": false, "writeback": true} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			back, err := os.Create(filepath.Join(dir, "back"))
			check(t, err)
			defer back.Close()
			requests, err := session.NewRequests(func([]byte) {})
			check(t, err)
			defer requests.Close()
			memory, err := os.OpenFile(fmt.Sprint("/proc/self/fd/", requests.FD()), os.O_RDWR, 0)
			check(t, err)
			defer memory.Close()
			initial, err := os.Create(filepath.Join(dir, "init"))
			check(t, err)
			defer initial.Close()
			mnt := filepath.Join(dir, "mnt")
			check(t, os.Mkdir(mnt, 0o755))
			fd, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
			check(t, err)
			dev := os.NewFile(uintptr(fd), "/dev/fuse")
			defer dev.Close() // ends the mount for any process that is still blocked in it
			check(t, attach(fd, "killed-servers", mnt))
			defer unix.Unmount(mnt, unix.MNT_DETACH)

			// The writer is a separate process, because this process could not start a server while
			// it had files open in a mount that is not being served.
			writer := child(rewriting, filepath.Join(mnt, "file"))
			writer.Stderr = os.Stderr
			more, err := writer.StdinPipe()
			check(t, err)
			check(t, writer.Start())
			done := make(chan error, 1)
			go func() { done <- writer.Wait() }()
			serve := func(survives bool) *exec.Cmd {
				cmd := child(selfKilling, strconv.FormatBool(writeback), strconv.FormatBool(survives))
				passFiles(cmd, dev, memory, back, initial)
				cmd.Stderr = os.Stderr
				check(t, cmd.Start())
				return cmd
			}
			for range kills() {
				server := serve(false)
				// it gets no requests
				watch := time.AfterFunc(wait.Timeout(), func() { _ = server.Process.Signal(unix.SIGTERM) })
				err := server.Wait()
				watch.Stop()
				if err == nil || err.Error() != "signal: killed" {
					t.Errorf("a server was not killed: %v", err)
					break
				}
			}
			last := serve(true)
			_ = more.Close() // an error means that the writer has ended
			select {
			case err = <-done:
			case <-time.After(wait.Timeout()):
				err = errors.New("a call hangs")
			}
			check(t, last.Process.Kill())
			_ = last.Wait()
			check(t, err)
		})
	}
}
