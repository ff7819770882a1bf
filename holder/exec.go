package holder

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

// ErrNoHolder means that nobody keeps the descriptors that the next daemon needs.
var ErrNoHolder = errors.New("there is no supervisor")

// Exec replaces the program of this process by another binary, a descriptor that is open for reading. args[0] is the program's name. The pid, the
// holder and the kept descriptors stay, and the new binary is kept as Binary. The new program must call [Connect].
//
// The holder learns of it before: if the new program dies before it is ready, the holder starts the old binary again. Exec returns only if it fails.
// Then all is as before, also the kept Binary. Without a holder it fails with [ErrNoHolder].
//
// The kept descriptors have the same numbers in the new program (LISTEN_FDS_AT). The numbers from 3 on are in use here, and must not change their
// meaning: the exec may fail, and other threads still write to them.
func (k *Keeper) Exec(binary int, args, env []string) error {
	k.sendMu.Lock()
	defer k.sendMu.Unlock()
	k.endHolders(false) // the new program would not know of a lost holder that still lives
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

// tryReport is report without the lock and without an error: an upgrade does not fail because the service manager does not answer.
func (k *Keeper) tryReport(text string) {
	l, n, _ := k.peers()
	switch {
	case l != nil:
		k.send(l, text, -1)
	case n != nil:
		_ = n.send(text, -1) // the new program's READY=1 follows in any case
	}
}

// exec executes the kept Binary in place, with all kept descriptors.
func (k *Keeper) exec(args, env []string) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	names := slices.Sorted(maps.Keys(k.kept))
	at := make([]int, 0, len(names)+1)
	for _, name := range names {
		at = append(at, k.kept[name])
	}
	env = append(withoutVariables(env), "LISTEN_PID="+ownPID())
	switch {
	case k.link != nil:
		names, at = append(names, nameHolder), append(at, k.link.sock)
		env = append(env, "HOLDER_PID="+strconv.Itoa(k.link.pid))
	case k.storeMax == 0: // the holder was lost: if the new program died, the mount would end
		return ErrNoHolder
	default:
		env = append(env, "NOTIFY_SOCKET="+k.notify.path, "FDSTORE="+strconv.Itoa(k.storeMax))
	}
	if k.beatLimit > 0 {
		env = append(env, watchdogVar(k.beatLimit))
	}
	env = append(env, listenEnv(names, at)...)
	return execve(k.kept[Binary], at, args, env)
}

// execve executes the file of a descriptor in place, and lets it inherit others. Meanwhile nothing is forked, because a child would inherit them too.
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
	// A holder process has set this flag for its daemon, but systemd has not. If the kernel refuses it, the daemon works without.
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
