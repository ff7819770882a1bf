//go:build system

package fs

import (
	"errors"
	"os"
	"os/exec"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

const checkpointing = "checkpoint"

// checkpointChild replaces a file as brokers do.
func checkpointChild(args []string) error {
	path := args[0]
	f, err := os.Create(path + ".tmp")
	if err != nil {
		return err
	}
	if _, err := f.WriteString("new"); err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close(), os.Rename(path+".tmp", path))
}

// A process is killed in the middle of a rename. The kernel then does not send the new ctime, and
// records an error on the inode. The next close of the file, by a restarted broker, must not return
// that error.
func TestKilledWhileRenaming(t *testing.T) {
	const opRename = 12
	for name, there := range map[string]bool{"a new name": false, "a name that is there": true} {
		t.Run(name, func(t *testing.T) {
			renamed, proceed := make(chan struct{}), make(chan struct{})
			m := mountTest(t, withWriteback, func(c *mountConfig) {
				c.fs.beforeReply = func(operation uint32) {
					if operation == opRename {
						renamed <- struct{}{}
						<-proceed
					}
				}
			})
			root, err := linux.HandleAt(m.root, "")
			check(t, err)
			path := m.path("checkpoint")
			if there {
				check(t, os.WriteFile(path, []byte("old"), 0o644))
			}
			for range 5 {
				cmd := child(checkpointing, path)
				check(t, cmd.Start())
				<-renamed
				check(t, cmd.Process.Kill())
				proceed <- struct{}{}
				var exit *exec.ExitError
				if err := cmd.Wait(); !errors.As(err, &exit) || exit.Exited() {
					t.Fatalf("the child was not killed: %v", err)
				}
				// The promise: the thread's exit ends the wait for its ctime, and not ctimeLimit.
				check(t, wait.Within(t.Context(), ctimeLimit/2, func() (bool, error) { return !m.server.fs.ctimes.waiting(), nil }))
				for range 2 { // the watcher receives the first only after it has reported lost ctimes
					m.server.fs.ctimes.wake <- struct{}{}
				}
				m.server.fs.notify.dropAttributes(root) // names are refreshed before attributes
				fd, err := unix.Open(path, unix.O_RDONLY, 0)
				check(t, err)
				if err := unix.Close(fd); err != nil {
					t.Fatalf("close: %v", err)
				}
				got, err := os.ReadFile(path)
				check(t, err)
				if string(got) != "new" {
					t.Fatalf("got %q", got)
				}
			}
		})
	}
}
