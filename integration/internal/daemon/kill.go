package daemon

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// markVariable is the environment variable that identifies the processes of one Daemon. Children
// inherit it.
const markVariable = "INTEGRATION_DAEMON"

// Roles of the processes of a mount, by the command that they run.
const (
	Supervisor = "mount"  // the supervisor; a replacement supervisor runs "holder"
	Serves     = "daemon" // the process that serves the kernel's requests
)

// PID returns the id of the process that currently has the role.
func (d *Daemon) PID(role string) (int, error) {
	for pid, command := range d.Processes() {
		if command == role || (role == Supervisor && command == "holder") {
			return pid, nil
		}
	}
	return 0, fmt.Errorf("no process of the mount on %s is its %q", d.Mountpoint(), role)
}

// Processes returns the commands of the mount's running processes, by pid.
func (d *Daemon) Processes() map[int]string {
	found := map[int]string{}
	proc, err := os.Open("/proc")
	if err != nil {
		return found
	}
	defer proc.Close()
	names, _ := proc.Readdirnames(-1) // avoids a stat of each of the many entries
	mark := []byte(markVariable + "=" + d.options.Dir)
	for _, name := range names {
		pid, err := strconv.Atoi(name)
		dir := "/proc/" + name
		if err != nil || !mayBeOurs(dir) {
			continue
		}
		environ, err := os.ReadFile(dir + "/environ") // empty for a zombie
		isMark := func(v []byte) bool { return bytes.Equal(v, mark) }
		if err != nil || !slices.ContainsFunc(bytes.Split(environ, []byte{0}), isMark) {
			continue
		}
		line, err := os.ReadFile(dir + "/cmdline")
		if words := bytes.Split(line, []byte{0}); err == nil && len(words) > 1 {
			found[pid] = string(words[1])
		}
	}
	return found
}

// mayBeOurs filters out other programs, because reading the environment of a process that is stuck
// in the kernel blocks. A daemon is executed through a file descriptor, so its name is the
// descriptor's number at first.
func mayBeOurs(dir string) bool {
	comm, err := os.ReadFile(dir + "/comm")
	name := strings.TrimSpace(string(comm))
	_, number := strconv.Atoi(name)
	return err == nil && (number == nil || strings.HasPrefix(name, "tierfs"))
}

// Kill sends SIGKILL to every process of the mount, the supervisor first, and waits for them to
// exit. The dead mount remains.
func (d *Daemon) Kill() error {
	err := wait.Until(context.Background(), func() (bool, error) {
		all := d.Processes()
		if len(all) == 0 {
			// A process cannot be found during execve, but it keeps the output open.
			err := d.process.Signal(unix.SIGKILL)
			return !d.process.Running(), err
		}
		for pid := range all { // so that none of them can start a replacement
			_ = unix.Kill(pid, unix.SIGSTOP)
		}
		for pid := range all {
			_ = unix.Kill(pid, unix.SIGKILL)
		}
		return false, nil
	})
	if err != nil {
		return fmt.Errorf("kill the processes of the mount on %s: %w", d.Mountpoint(), err)
	}
	return nil
}

// KillRole ends the process of one role by SIGKILL and does not wait.
func (d *Daemon) KillRole(role string) (pid int, err error) {
	if pid, err = d.PID(role); err != nil {
		return 0, err
	}
	return pid, unix.Kill(pid, unix.SIGKILL)
}

// TakenOver waits until the mount has been taken over the given number of times.
func (d *Daemon) TakenOver(ctx context.Context, times uint64) error {
	var seen uint64
	var statusErr error // expected while no daemon runs
	err := wait.Until(ctx, func() (bool, error) {
		s, err := d.Status(ctx)
		seen = s.Takeovers
		statusErr = err
		if err == nil && seen >= times {
			return true, nil
		}
		if !d.process.Running() {
			return false, errors.New("the mount ended")
		}
		return false, nil
	})
	if err != nil {
		return errors.Join(fmt.Errorf("%d takeovers instead of %d: %w; tierfs' last lines:\n%s", seen, times, err, d.output.Tail(20)), statusErr)
	}
	return nil
}
