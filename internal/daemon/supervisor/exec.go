package supervisor

import (
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// ErrNoSupervisor means that there is no supervisor to keep the descriptors that the next daemon needs.
var ErrNoSupervisor = errors.New("there is no supervisor")

// Exec replaces this process's program with another binary, given as a descriptor that is open for
// reading. args[0] is the program's name. The pid, the supervisor and the stored descriptors
// remain, and the new binary is stored as Binary. The new program must call [Connect].
//
// Exec notifies the supervisor first, so that the supervisor restarts the old binary if the new
// program dies before it is ready. Exec returns only if it fails, and everything is then unchanged,
// including the stored Binary. Without a supervisor it fails with [ErrNoSupervisor].
//
// The stored descriptors keep their numbers in the new program (LISTEN_FDS_AT). They cannot be
// renumbered from 3, because those numbers are in use: other threads still write to them, and the
// exec may fail.
func (k *Keeper) Exec(binary int, args, env []string) error {
	k.sendMu.Lock()
	defer k.sendMu.Unlock()
	k.killSupervisors(false) // the new program would not know about a lost supervisor that is still running
	before, had := k.Take(Binary)
	if had {
		defer closeFD(before)
	}
	if err := k.put(Binary, binary); err != nil {
		return err
	}
	k.tryReport("RELOADING=1")
	err := k.exec(args, env)
	if had {
		if restored := k.put(Binary, before); restored != nil {
			err = fmt.Errorf("%w (and the previous binary could not be stored again: %w)", err, restored)
		}
	}
	k.tryReport("READY=1")
	return err
}

// tryReport is like report, but takes no lock and ignores errors, because an unresponsive service
// manager must not fail an upgrade.
func (k *Keeper) tryReport(text string) {
	l, n, _ := k.peers()
	switch {
	case l != nil:
		k.send(l, text, -1)
	case n != nil:
		_ = n.send(text, -1) // the new program's READY=1 follows in any case
	}
}

// exec executes the stored Binary in place, with all stored descriptors.
func (k *Keeper) exec(args, env []string) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	names := slices.Sorted(maps.Keys(k.kept))
	at := make([]int, 0, len(names)+1)
	for _, name := range names {
		at = append(at, k.kept[name])
	}
	env = append(withoutProtocolVars(env), "LISTEN_PID="+ownPID())
	switch {
	case k.link != nil:
		names = append(names, nameSupervisor)
		at = append(at, k.link.sock)
		env = append(env, "HOLDER_PID="+strconv.Itoa(k.link.pid))
	case k.storeMax == 0: // the supervisor was lost, so a crash of the new program would end the mount
		return ErrNoSupervisor
	default:
		env = append(env, "NOTIFY_SOCKET="+k.notify.path, "FDSTORE="+strconv.Itoa(k.storeMax))
	}
	if k.watchdogTimeout > 0 {
		env = append(env, watchdogVar(k.watchdogTimeout))
	}
	env = append(env, listenEnv(names, at)...)
	return execve(k.kept[Binary], at, args, env)
}

// execve executes the descriptor binary in place, and passes on the descriptors in inherit. It
// blocks forks meanwhile, because a child would inherit the descriptors too.
func execve(binary int, inherit []int, args, env []string) error {
	syscall.ForkLock.Lock()
	defer syscall.ForkLock.Unlock()
	defer func() {
		for _, fd := range inherit {
			unix.CloseOnExec(fd)
		}
	}()
	for _, fd := range inherit {
		if _, err := unix.FcntlInt(uintptr(fd), unix.F_SETFD, 0); err != nil {
			return fmt.Errorf("make descriptor %d inheritable: %w", fd, err)
		}
	}
	// A supervisor process sets PR_SET_IO_FLUSHER for its daemon, but systemd does not. If the
	// kernel rejects the flag, the daemon works without it.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if was, err := ioFlusher(true); err == nil && !was {
		defer func() { _, _ = ioFlusher(false) }()
	}
	if err := syscall.Exec("/proc/self/fd/"+strconv.Itoa(binary), args, env); err != nil {
		return fmt.Errorf("execute the new binary: %w", err)
	}
	return nil
}
