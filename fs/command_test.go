//go:build system

package fs

import (
	"os"
	"os/exec"
	"sync"
	"testing"

	"golang.org/x/sys/unix"
)

// highDescriptor is /dev/null, with a number above those of the files that tests open.
var highDescriptor = sync.OnceValues(func() (*os.File, error) {
	null, err := os.Open(os.DevNull)
	if err != nil {
		return nil, err
	}
	defer null.Close()
	fd, err := unix.FcntlInt(null.Fd(), unix.F_DUPFD_CLOEXEC, 1000)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), os.DevNull), nil
})

// command replaces exec.Command in this package, whose test process serves its own mounts.
//
// Between fork and exec, the forking thread is blocked while the Go runtime believes it to be
// running. If the child then waits for the mount and a garbage collection waits for that thread,
// the whole process deadlocks, including the timeout of `go test`. So the child must not use the
// mount before exec:
//
//   - The child may dup3 a pipe to the number after its highest file, which closes the file with
//     that number. Closing a file of the mount sends FLUSH. highDescriptor makes the number unused.
//   - Cmd.Dir must not be in the mount. A shell can change the directory after exec.
func command(name string, args ...string) *exec.Cmd {
	cmd := exec.Command(name, args...)
	if high, err := highDescriptor(); err != nil {
		cmd.Err = err
	} else {
		cmd.ExtraFiles = []*os.File{high}
	}
	return cmd
}

// passFiles gives a command the files as its descriptors 3, 4 and so on, and keeps highDescriptor.
func passFiles(cmd *exec.Cmd, files ...*os.File) {
	cmd.ExtraFiles = append(files, cmd.ExtraFiles...)
}

// A command starts although the descriptor after its output is a file of the mount. With one
// processor, a FLUSH before exec deadlocks without a garbage collection.
func TestCommandWhileFileIsOpen(t *testing.T) {
	m := mountTest(t)
	f, err := os.Create(m.path("file"))
	check(t, err)
	defer f.Close()
	fd, err := unix.FcntlInt(os.Stderr.Fd(), unix.F_DUPFD_CLOEXEC, 500)
	check(t, err)
	output := os.NewFile(uintptr(fd), "output")
	defer output.Close()
	next, err := unix.FcntlInt(f.Fd(), unix.F_DUPFD_CLOEXEC, fd+1)
	check(t, err)
	defer unix.Close(next)
	if next != fd+1 {
		t.Fatalf("descriptor %d is in use", fd+1)
	}

	oneProc(t)
	cmd := command("true")
	cmd.Stdout = output
	check(t, cmd.Run())
}
