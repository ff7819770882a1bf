package supervisor

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// ErrStopping means that the daemon is shutting down, and therefore gets no new supervisor.
var ErrStopping = errors.New("this daemon is shutting down")

// Adopt starts a new supervisor process for this daemon. It executes the stored Binary with args
// (args[0] is the program's name) and env in a new session, and passes it all stored descriptors.
// That process must call [Inherit] and [Supervise]. When Adopt returns nil, the new supervisor
// keeps the descriptors and watches this process.
//
// If an earlier supervisor process still exists, for instance because it was stopped, Adopt kills
// it. After an error there is no supervisor, and the channel of Lost is never closed. Adopt takes a
// few seconds at most. Put and the other calls to the supervisor block meanwhile.
func (k *Keeper) Adopt(args, env []string) error {
	k.sendMu.Lock()
	defer k.sendMu.Unlock()
	if k.Kind() == Systemd {
		return errors.New("the service manager is the supervisor")
	}
	if k.isStopping() {
		// a new supervisor would not know that the exit is deliberate, and would restart the daemon
		return ErrStopping
	}
	k.killSupervisors(true)
	l, limit, err := k.startSupervisor(args, env)
	if err == nil {
		defer k.ResignAsMain(l.pid) // after k.link is set
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.link = l
	k.lost = make(chan struct{})
	k.watchdogTimeout = limit
	if err != nil {
		return fmt.Errorf("start a supervisor: %w", err)
	}
	if hungUp(l.sock) { // the new supervisor died before k.link was set, so linkLost ignored it
		k.link, k.lostLink = nil, l
		close(k.lost)
	}
	return nil
}

func (k *Keeper) isStopping() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.stopping
}

// killSupervisors kills the lost supervisor process, and also the current supervisor if current is
// true.
func (k *Keeper) killSupervisors(current bool) {
	k.mu.Lock()
	old := []*link{k.lostLink}
	k.lostLink = nil
	if current {
		old = append(old, k.link)
		k.link = nil
	}
	k.mu.Unlock()
	for _, l := range old {
		if l != nil {
			l.kill()
			l.close()
		}
	}
}

// startSupervisor starts a new supervisor process and returns the link to it. limit is the
// supervisor's watchdog timeout.
func (k *Keeper) startSupervisor(args, env []string) (_ *link, limit time.Duration, err error) {
	theirs, ours, err := socketPair()
	if err != nil {
		return nil, 0, err
	}
	pid, pidfd, err := k.spawnSupervisor(theirs, args, env)
	closeFD(theirs) // while this end is open here, the supervisor's death cannot be detected
	if err != nil {
		closeFD(ours)
		return nil, 0, err
	}
	defer closeFD(pidfd)
	var l *link
	if limit, err = receiveWatchdogTimeout(ours); err != nil {
		closeFD(ours)
	} else if l, err = newLink(ours, pid, k.linkLost); err == nil {
		return l, limit, nil
	}
	_ = unix.PidfdSendSignal(pidfd, unix.SIGKILL, nil, 0) // an error means that the process has exited
	if waitExit(pidfd, reapTimeout) {
		reapChild(pid, unix.WNOHANG)
	}
	return nil, 0, err
}

func (k *Keeper) spawnSupervisor(sock int, args, env []string) (pid, pidfd int, err error) {
	self, err := unix.PidfdOpen(os.Getpid(), 0)
	if err != nil {
		return 0, -1, fmt.Errorf("pidfd_open: %w", err)
	}
	defer closeFD(self)

	// The supervisor may become the unit's main process (see ResignAsMain), and must then be a child
	// of systemd. When the unit stops, systemd does not wait for any other main process, and with
	// KillMode=process kills it at once. systemd is this process's parent, at the latest since the
	// previous supervisor's death. The kernel lets no process with pid 1 create a sibling.
	attr := &syscall.SysProcAttr{Setsid: true}
	if os.Getpid() != 1 {
		attr.Cloneflags = unix.CLONE_PARENT
	}

	// k.kept is read without mu: only Put and Drop change it, and they wait for sendMu.
	return spawn(k.kept, map[string]int{nameSupervisor: sock, nameDaemon: self}, args, withoutProtocolVars(env),
		attr, func(error) {})
}

// receiveWatchdogTimeout waits for the first message of a new supervisor, which the supervisor
// sends once it has all descriptors. It returns the watchdog timeout from that message.
func receiveWatchdogTimeout(sock int) (time.Duration, error) {
	buf := make([]byte, maxMessage)
	for until := time.Now().Add(sendTimeout); time.Now().Before(until); {
		fds := []unix.PollFd{{Fd: int32(sock), Events: unix.POLLIN}}
		if err := poll(fds, time.Until(until)); err != nil {
			return 0, err
		}
		if fds[0].Revents == 0 {
			continue
		}
		n, got, err := receiveMessage(sock, buf)
		for _, fd := range got {
			closeFD(fd)
		}
		if err != nil {
			return 0, fmt.Errorf("the new supervisor died: %w", err)
		}
		usec, ok := strings.CutPrefix(string(buf[:n]), "WATCHDOG_USEC=")
		limit, err := strconv.ParseInt(usec, 10, 64)
		if !ok || err != nil {
			return 0, fmt.Errorf("the new supervisor died or sent the unexpected response %q", buf[:n])
		}
		return time.Duration(limit) * time.Microsecond, nil
	}
	return 0, errors.New("the new supervisor does not respond")
}
