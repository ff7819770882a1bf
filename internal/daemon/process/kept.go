package process

import (
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/supervisor"
)

// Names of the descriptors that outlive a daemon. Package fs has more, for unlinked files.
const (
	keptSettings   = "settings" // memfd with the effective settings, as TOML
	KeptBackingDir = "source"   // the backing directory, locked
	KeptLock       = "lock"     // .tierfs/lock, locked
	KeptCache      = "cache"    // the chunk cache's directory, locked
	KeptTable      = "table"    // a session.Table
	KeptFuse       = "fuse"     // the FUSE connection
	KeptControl    = "control"  // the listening control socket
	// KeptMonitoring is the listener of admin.listen. It is kept so that no other process
	// can take the address between two daemons.
	KeptMonitoring = "monitoring"
	keptStarts     = "starts"     // see countStart
	keptWhy        = "why"        // memfd with the reason why systemd is not the supervisor
	KeptWritesWhy  = "writes-why" // memfd with the reason why the mount writes through
)

// keepSettings passes settings to the supervisor, which keeps them under a name for later daemons.
func keepSettings(keeper *supervisor.Keeper, name string, c *config.Config) error {
	return KeepText(keeper, name, c.Encode())
}

// KeepText passes a memfd with the given content to the supervisor.
func KeepText(keeper *supervisor.Keeper, name string, content []byte) error {
	f, err := newMemfd(name, content)
	if err != nil {
		return err
	}
	defer f.Close()
	return keeper.Put(name, int(f.Fd()))
}

// settingsOf reads the settings that the supervisor keeps under a name.
func settingsOf(keeper *supervisor.Keeper, name string) (*config.Config, error) {
	fd, ok := keeper.Take(name)
	if !ok {
		return nil, errors.New("this command is internal to tierfs; use `tierfs mount`")
	}
	defer unix.Close(fd)
	return loadSettings(fd)
}

func loadSettings(fd int) (*config.Config, error) {
	return config.Load(config.Input{File: fmt.Sprintf("/proc/self/fd/%d", fd)})
}

// newMemfd returns a memfd with the given content.
func newMemfd(name string, content []byte) (*os.File, error) {
	fd, err := unix.MemfdCreate("tierfs-"+name, unix.MFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("memfd_create: %w", err)
	}
	f := os.NewFile(uintptr(fd), name)
	if _, err := f.WriteAt(content, 0); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// KeptText returns the content of a memfd from KeepText, or "" if there is none.
func KeptText(keeper *supervisor.Keeper, name string) string {
	fd, ok := keeper.Take(name)
	if !ok {
		return ""
	}

	f := os.NewFile(uintptr(fd), name)
	defer f.Close()
	text, _ := io.ReadAll(io.NewSectionReader(f, 0, 1<<20)) // a memfd has no read errors
	return string(text)
}

// Inherit returns the named descriptor that the supervisor has kept. It fails if there is none.
func Inherit(keeper *supervisor.Keeper, name string) (int, error) {
	fd, ok := keeper.Take(name)
	if !ok {
		return -1, fmt.Errorf("the previous daemon did not hand over %q; unmount, and mount again", name)
	}
	return fd, nil
}

// keptMemfd returns the named memfd that systemd or the supervisor keeps. It creates an empty memfd
// if there is none.
func keptMemfd(keeper *supervisor.Keeper, name string) (*os.File, error) {
	if fd, ok := keeper.Take(name); ok {
		return os.NewFile(uintptr(fd), name), nil
	}
	f, err := newMemfd(name, nil)
	if err != nil {
		return nil, err
	}
	if err := keeper.Put(name, int(f.Fd())); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}
