package process

import (
	"io"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/daemon/supervisor"
)

const (
	// starterVariable is the environment variable with the number of the pipe's descriptor.
	starterVariable = "MOUNT_STARTER_FD"
	// keptStarter names the pipe among the supervisor's descriptors, until the mount serves reads.
	keptStarter = "starter"
	// starterReady is sent when the mount serves reads. Any other text is the reason for a failure.
	starterReady = "ready\n"
)

// Starter is the pipe to the command that started this process in the background. The zero value
// has no pipe, and reports nothing. A Starter is not safe for concurrent use.
type Starter struct{ pipe *os.File }

// TakeFromEnv takes the pipe that startInBackground has passed to this process, if any. It returns environ
// without the variable that names the pipe.
func (s *Starter) TakeFromEnv(environ []string) []string {
	for i, entry := range environ {
		value, ok := strings.CutPrefix(entry, starterVariable+"=")
		if !ok {
			continue
		}
		var st unix.Stat_t
		fd, err := strconv.Atoi(value)
		if err == nil && unix.Fstat(fd, &st) == nil && st.Mode&unix.S_IFMT == unix.S_IFIFO {
			unix.CloseOnExec(fd)
			s.pipe = os.NewFile(uintptr(fd), keptStarter)
		}
		return slices.Delete(slices.Clone(environ), i, i+1)
	}
	return environ
}

// Inherit takes the pipe from the supervisor, if the supervisor keeps one.
func (s *Starter) Inherit(keep *supervisor.Keeper) {
	if fd, ok := keep.Take(keptStarter); ok {
		s.pipe = os.NewFile(uintptr(fd), keptStarter)
	}
}

// Waiting reports whether a command waits for the outcome of the startup.
func (s *Starter) Waiting() bool { return s.pipe != nil }

// Detach transfers the pipe to the caller.
func (s *Starter) Detach() *os.File {
	pipe := s.pipe
	s.pipe = nil
	return pipe
}

// Report sends the reason of a failure and closes the pipe.
func (s *Starter) Report(text string) {
	if pipe := s.Detach(); pipe != nil {
		_, _ = io.WriteString(pipe, text) // an error means that the command has exited
		_ = pipe.Close()
	}
}

// ReportReady reports that a mount without a supervisor serves reads.
func (s *Starter) ReportReady() { s.Report(starterReady) }

// Ready reports that the mount serves reads, and makes the supervisor drop the pipe.
func (s *Starter) Ready(keep *supervisor.Keeper) error {
	if !s.Waiting() {
		return nil
	}
	s.Report(starterReady)
	return keep.Drop(keptStarter)
}
