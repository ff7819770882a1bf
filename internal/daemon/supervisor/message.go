package supervisor

import (
	"errors"
	"fmt"
	"strings"
)

// These are the names of descriptors that the supervisor uses itself.
const (
	Binary         = "binary" // the program that the supervisor executes as the daemon
	nameSupervisor = "holder" // the socket to the supervisor process
	nameDaemon     = "daemon" // the pidfd of a daemon, for a new supervisor
)

const (
	maxMessage = 4096
	maxName    = 255
	// maxNames is the maximum length of LISTEN_FDNAMES in bytes. execve(2) allows 128 KiB for one
	// string.
	maxNames = 120_000
)

var (
	// ErrFull means that no more descriptors can be stored.
	ErrFull = errors.New("the supervisor's descriptor store is full")

	errName    = errors.New("invalid name for a stored descriptor")
	errMessage = errors.New("bad message")
)

// A message is one datagram from the daemon.
type message struct {
	ready, reloading, stopping, watchdog bool
	store, remove                        bool
	name                                 string // for store and remove
}

// parseMessage parses a datagram that came with fds descriptors. It ignores unknown keys, as
// systemd does.
func parseMessage(b []byte, fds int) (message, error) {
	if len(b) > maxMessage {
		return message{}, fmt.Errorf("%w: longer than %d bytes", errMessage, maxMessage)
	}
	var m message
	for line := range strings.SplitSeq(string(b), "\n") {
		switch line {
		case "READY=1":
			m.ready = true
		case "RELOADING=1":
			m.reloading = true
		case "STOPPING=1":
			m.stopping = true
		case "WATCHDOG=1":
			m.watchdog = true
		case "FDSTORE=1":
			m.store = true
		case "FDSTOREREMOVE=1":
			m.remove = true
		}
		if name, ok := strings.CutPrefix(line, "FDNAME="); ok {
			m.name = name
		}
	}
	return m, m.check(fds)
}

func (m message) check(fds int) error {
	want := 0
	if m.store {
		want = 1
	}
	if fds != want {
		return fmt.Errorf("%w: it has %d descriptors, not %d", errMessage, fds, want)
	}
	if m.store && m.remove {
		return fmt.Errorf("%w: it both stores and removes a descriptor", errMessage)
	}
	if m.store || m.remove {
		return checkName(m.name)
	}
	return nil
}

// checkName fails if systemd would reject the name, or if the name is reserved for the supervisor.
func checkName(name string) error {
	if name == "" || len(name) > maxName || name == nameSupervisor || name == nameDaemon {
		return fmt.Errorf("%w: %q", errName, name)
	}
	for _, c := range []byte(name) {
		if c <= ' ' || c >= 0x7f || c == ':' {
			return fmt.Errorf("%w: %q", errName, name)
		}
	}
	return nil
}

// storeText returns the message that stores a descriptor. Without FDPOLL=0, systemd would close a
// descriptor that reports an error or a hang-up. The FUSE device does that when the mount is gone,
// and the next daemon must learn of the unmount from the device, not from a missing descriptor.
func storeText(name string) string { return "FDSTORE=1\nFDNAME=" + name + "\nFDPOLL=0" }

// removeText returns the message that closes a stored descriptor.
func removeText(name string) string { return "FDSTOREREMOVE=1\nFDNAME=" + name }
