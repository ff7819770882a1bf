package supervisor

import (
	"errors"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// nameStandby names the connection to a [Standby].
const nameStandby = "standby"

// TakeFromStandby returns the descriptors of a mount that has lost its supervisor and its daemon, for
// [Options.Files]. It returns nil if there is no standby at the address, or if it keeps no such mount.
func TakeFromStandby(address string) map[string]*os.File {
	sock, fds, err := dialStandby(address)
	if err != nil || len(fds) == 0 {
		closeFD(sock)
		return nil
	}

	fds[nameStandby] = sock
	files := map[string]*os.File{}
	for name, fd := range fds {
		files[name] = os.NewFile(uintptr(fd), name)
	}
	return files
}

// UseStandby makes the keeper copy its descriptors to the standby at an address, from Ready on. While
// there is no connection, each Beat tries to make one.
func (k *Keeper) UseStandby(address string) {
	k.sendMu.Lock()
	defer k.sendMu.Unlock()
	k.standbyAddress = address
}

// syncStandby connects to the standby if necessary. After a new connection, or if always is set, it
// sends all descriptors and reports readiness.
func (k *Keeper) syncStandby(always bool) {
	k.sendMu.Lock() // only Put and Drop change k.kept, and they wait for sendMu
	defer k.sendMu.Unlock()
	if k.standbyAddress == "" || k.isStopping() {
		return
	}

	sock, exists := k.kept[nameStandby]
	if !exists || hungUp(sock) {
		if k.connectStandby() != nil {
			return
		}
	} else if !always {
		return
	}

	if sock = k.kept[nameStandby]; sendAll(sock, k.kept) != nil {
		_ = unix.Shutdown(sock, unix.SHUT_RDWR)
	}
}

// connectStandby stores a new connection, and removes the standby's outdated descriptors.
func (k *Keeper) connectStandby() error {
	sock, theirs, err := dialStandby(k.standbyAddress)
	if err != nil {
		return err
	}
	defer closeFD(sock)
	defer closeAll(theirs)

	if err := k.put(nameStandby, sock); err != nil {
		return err
	}
	for name := range theirs {
		if _, isCurrent := k.kept[name]; !isCurrent {
			k.tellStandby(removeText(name), -1)
		}
	}
	return nil
}

// tellStandby sends a message to the standby, if there is one. A failure ends the connection, so that
// the next Beat makes a new one. The caller holds sendMu.
func (k *Keeper) tellStandby(text string, fd int) {
	sock, exists := k.kept[nameStandby]
	if exists && sendMessage(sock, text, fd) != nil {
		_ = unix.Shutdown(sock, unix.SHUT_RDWR)
	}
}

// isMirrored reports whether a standby keeps a descriptor. A new supervisor brings its own binary.
func isMirrored(name string) bool { return name != nameStandby && name != Binary }

// sendAll sends the descriptors, and then READY=1.
func sendAll(sock int, fds map[string]int) error {
	for name, fd := range fds {
		if !isMirrored(name) {
			continue
		}
		if err := sendMessage(sock, storeText(name), fd); err != nil {
			return err
		}
	}
	return sendMessage(sock, "READY=1", -1)
}

// dialStandby connects to a standby, and receives the descriptors that it keeps.
func dialStandby(address string) (_ int, _ map[string]int, err error) {
	sock, err := unix.Socket(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return -1, nil, err
	}
	fds := map[string]int{}
	defer func() {
		if err != nil {
			closeFD(sock)
			closeAll(fds)
		}
	}()

	if err := setSendTimeout(sock, sendTimeout); err != nil { // also limits the connect
		return -1, nil, err
	}
	if err := unix.Connect(sock, &unix.SockaddrUnix{Name: address}); err != nil {
		return -1, nil, err
	}
	if err := prepareStandbySocket(sock); err != nil {
		return -1, nil, err
	}

	for waitReadable(sock, sendTimeout) {
		m, fd, err := readMessage(sock)
		if err != nil {
			return -1, nil, err
		}
		if m.ready {
			return sock, fds, nil
		}
		replace(fds, m.name, fd)
	}
	return -1, nil, os.ErrDeadlineExceeded
}

// prepareStandbySocket sets the send timeout. It fails if the peer is another user, because every
// process of the network namespace can bind or connect to an abstract address.
func prepareStandbySocket(sock int) error {
	peer, err := unix.GetsockoptUcred(sock, unix.SOL_SOCKET, unix.SO_PEERCRED)
	if err != nil {
		return err
	}
	if int(peer.Uid) != os.Geteuid() {
		return errors.New("the peer is another user")
	}
	return setSendTimeout(sock, sendTimeout)
}

// readMessage receives and parses one message, without blocking. fd is -1 unless the message stores a
// descriptor.
func readMessage(sock int) (m message, fd int, err error) {
	buf := make([]byte, maxMessage)
	n, fds, err := receiveMessage(sock, buf)
	if err != nil {
		return m, -1, err
	}
	if n == 0 {
		return m, -1, io.EOF
	}

	m, err = parseMessage(buf[:n], len(fds))
	if err == nil && m.store {
		return m, fds[0], nil
	}
	for _, fd := range fds {
		closeFD(fd)
	}
	return m, -1, err
}

// replace closes the named descriptor, and stores fd in its place unless that is negative.
func replace(fds map[string]int, name string, fd int) {
	if old, exists := fds[name]; exists {
		closeFD(old)
		delete(fds, name)
	}
	if fd >= 0 {
		fds[name] = fd
	}
}

func closeAll(fds map[string]int) {
	for name := range fds {
		replace(fds, name, -1)
	}
}
