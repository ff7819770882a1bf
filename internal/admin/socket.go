package admin

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux/mountinfo"
)

// RunDir is the directory of the control sockets.
const RunDir = "/run/tierfs"

const socketSuffix = ".sock"

// SocketPath returns the path of a control socket. name is the source of the mount: see
// [Server.Name].
func SocketPath(runDir, name string) string {
	return filepath.Join(runDir, name+socketSuffix)
}

// maxCopies is how many copies of a backing directory can be mounted on one machine at the same
// time.
const maxCopies = 16

// listenSocket opens the control socket of a volume, and replaces a stale socket. If another daemon
// is listening on the socket, or a dead mount has its name, that mount is a copy of the backing
// directory, because only one process can serve a directory. The new socket's name then gets a
// number.
func listenSocket(runDir, volume string) (*net.UnixListener, error) {
	if err := privateDir(runDir); err != nil {
		return nil, err
	}
	mounts, err := mountinfo.Mounts()
	if err != nil {
		return nil, err
	}
	name := volume
	for n := range maxCopies {
		hasName := func(m mountinfo.Mount) bool { return m.Type == mountinfo.FSType && m.Source == name }
		if !slices.ContainsFunc(mounts, hasName) {
			l, err := listenAt(SocketPath(runDir, name))
			if !errors.Is(err, errSocketInUse) {
				return l, err
			}
		}
		name = fmt.Sprintf("%s-%d", volume, n+2)
	}
	return nil, fmt.Errorf("%s: %w, and %d copies of the volume are already mounted; unmount one first", SocketPath(runDir, volume), errSocketInUse, maxCopies)
}

var errSocketInUse = errors.New("another tierfs daemon is listening on the socket")

func listenAt(path string) (*net.UnixListener, error) {
	probe, err := net.DialTimeout("unix", path, 5*time.Second)
	switch {
	case err == nil:
		_ = probe.Close()
		return nil, errSocketInUse
	case errors.Is(err, unix.ECONNREFUSED):
		if err := os.Remove(path); err != nil {
			return nil, fmt.Errorf("remove a stale control socket: %w", err)
		}
	case !errors.Is(err, unix.ENOENT):
		return nil, fmt.Errorf("%s: %w; remove it if no tierfs serves this volume", path, err)
	}
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	if errors.Is(err, unix.EADDRINUSE) { // created since the check above
		return nil, errSocketInUse
	}
	if err != nil {
		return nil, fmt.Errorf("control socket: %w", err)
	}
	if err := os.Chmod(path, 0o600); err != nil {
		return nil, errors.Join(fmt.Errorf("control socket: %w", err), l.Close())
	}
	return l, nil
}

// inheritSocket returns the listener of a socket that a previous daemon has opened, or of a new socket
// at the same path if that path is gone.
func inheritSocket(f *os.File) (*net.UnixListener, error) {
	l, err := net.FileListener(f)
	if err = errors.Join(err, f.Close()); err != nil {
		return nil, fmt.Errorf("inherit the control socket: %w", err)
	}
	control, ok := l.(*net.UnixListener)
	if !ok {
		return nil, errors.Join(errors.New("the inherited control socket is not a Unix socket"), l.Close())
	}

	// The previous daemon may have run in another container, whose directory of sockets is gone.
	path := control.Addr().String()
	if _, err := os.Lstat(path); errors.Is(err, unix.ENOENT) {
		if err := errors.Join(control.Close(), privateDir(filepath.Dir(path))); err != nil {
			return nil, err
		}
		return listenAt(path)
	}

	control.SetUnlinkOnClose(true) // off by default for a listener made from a file
	return control, nil
}

// Name returns the name of the control socket, which must be used as the mount's source: the volume
// id, plus a number if another copy of the backing directory is mounted on this machine.
func (s *Server) Name() string {
	return strings.TrimSuffix(filepath.Base(s.control.Addr().String()), socketSuffix)
}

// privateDir creates the directory if it is missing, and ensures that this user owns it and no
// other user can enter it.
func privateDir(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("directory of control sockets: %w", err)
	}
	if mode, err := ownDir(dir); err != nil || mode&0o077 == 0 {
		return err
	}
	if err := os.Chmod(dir, 0o700); err != nil {
		return fmt.Errorf("directory of control sockets: %w", err)
	}
	return nil
}

// ownDir returns the permissions of a directory. It fails unless this user owns the directory.
func ownDir(dir string) (mode uint32, _ error) {
	var st unix.Stat_t
	if err := unix.Lstat(dir, &st); err != nil {
		return 0, fmt.Errorf("%s: %w", dir, err)
	}
	if st.Mode&unix.S_IFMT != unix.S_IFDIR || int(st.Uid) != os.Geteuid() {
		return 0, fmt.Errorf("%s: not a directory owned by this user; remove it", dir)
	}
	return st.Mode & 0o777, nil
}
