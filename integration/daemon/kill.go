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

// markVariable tells the processes of one Daemon from all others: children inherit it.
const markVariable = "INTEGRATION_DAEMON"

// Roles of the processes of a mount, by the command that they run.
const (
	Holder = "mount"  // or "holder", of a daemon that has lost its first one
	Serves = "daemon" // the one that answers the kernel
)

// PID is the process that plays a role now.
func (d *Daemon) PID(role string) (int, error) {
	for pid, command := range d.Processes() {
		if command == role || role == Holder && command == "holder" {
			return pid, nil
		}
	}
	return 0, fmt.Errorf("no process of the mount on %s is its %q", d.Mountpoint(), role)
}

// Processes are those of the mount that live, with their commands.
func (d *Daemon) Processes() map[int]string {
	found := map[int]string{}
	proc, err := os.Open("/proc")
	if err != nil {
		return found
	}
	defer proc.Close()
	names, _ := proc.Readdirnames(-1) // without a look at each: there may be many
	mark := []byte(markVariable + "=" + d.options.Dir)
	for _, name := range names {
		pid, err := strconv.Atoi(name)
		dir := "/proc/" + name
		if err != nil || !mayBeOurs(dir) {
			continue
		}
		environ, err := os.ReadFile(dir + "/environ") // that of a zombie is empty
		if err != nil || !slices.ContainsFunc(bytes.Split(environ, []byte{0}), func(v []byte) bool { return bytes.Equal(v, mark) }) {
			continue
		}
		line, err := os.ReadFile(dir + "/cmdline")
		if words := bytes.Split(line, []byte{0}); err == nil && len(words) > 1 {
			found[pid] = string(words[1])
		}
	}
	return found
}

// mayBeOurs leaves other programs out: a look at the environment of one that is stuck in the kernel
// waits for as long. A daemon is executed by a descriptor, whose number is its name then.
func mayBeOurs(dir string) bool {
	comm, err := os.ReadFile(dir + "/comm")
	name := strings.TrimSpace(string(comm))
	_, number := strconv.Atoi(name)
	return err == nil && (number == nil || strings.HasPrefix(name, "tierfs"))
}

// Kill ends every process of the mount by SIGKILL, the holder first, and waits for their end. The
// dead mount stays.
func (d *Daemon) Kill() error {
	err := wait.Until(context.Background(), func() (bool, error) {
		all := d.Processes()
		if len(all) == 0 {
			// A process is not found while it executes its program, but it keeps the output open.
			err := d.process.Signal(unix.SIGKILL)
			return !d.process.Running(), err
		}
		for pid := range all { // none may start another one while it lasts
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

// TakenOver waits until the mount has been taken over so many times.
func (d *Daemon) TakenOver(ctx context.Context, times uint64) error {
	var seen uint64
	var statusErr error // expected while no daemon runs
	err := wait.Until(ctx, func() (bool, error) {
		s, err := d.Status(ctx)
		if seen, statusErr = s.Takeovers, err; err == nil && seen >= times {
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
