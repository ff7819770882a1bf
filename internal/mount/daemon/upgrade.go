package daemon

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/fs"
	"github.com/tierfs/tierfs/holder"
	"github.com/tierfs/tierfs/internal/base/session"
)

// upgrade is a request to replace the binary of this process.
type upgrade struct {
	binary *os.File
	failed chan error // receives the error if the exec fails
}

// checkTimeout is how long `daemon --check` of a new binary may take.
const checkTimeout = 20 * time.Second

// Upgrade implements admin.Daemon. It first checks that the new binary can read the state that this
// daemon would hand over.
func (d *daemon) Upgrade(ctx context.Context, what admin.UpgradeRequest) (commit func() error, err error) {
	if d.keeper.Kind() == holder.None {
		return nil, errors.New("this mount has no supervisor, so it cannot be upgraded in place; unmount, and mount again")
	}
	if err := d.checkKeysBeforeUpgrade(ctx, what.Binary); err != nil {
		return nil, err
	}
	binary, err := os.Open(what.Binary)
	if err != nil {
		return nil, err
	}
	if err := d.checkBinary(ctx, binary); err != nil {
		return nil, errors.Join(err, binary.Close())
	}
	return func() error {
		u := upgrade{binary, make(chan error, 1)}
		defer binary.Close()
		select {
		case d.upgrades <- u:
			return <-u.failed
		case <-d.server.Done():
			return errors.New("the directory was unmounted during the upgrade")
		}
	}, nil
}

// checkBinary runs `daemon --check` of a binary. That command reads the session table and the
// settings, and fails if the binary cannot take over the mount. The caller has checked the keys.
func (d *daemon) checkBinary(ctx context.Context, binary *os.File) error {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	files := []*os.File{binary}
	for _, name := range []string{keptTable, keptSettings} {
		fd, err := inherit(d.keeper, name)
		if err != nil {
			return err
		}
		f := os.NewFile(uintptr(fd), name)
		defer f.Close()
		files = append(files, f)
	}
	cmd := exec.CommandContext(ctx, "/proc/self/fd/3", "daemon", "--check")
	cmd.Args[0] = WithoutKeyCheck(binary.Name())
	cmd.Env = d.options.Environ
	cmd.ExtraFiles = files
	var stderr strings.Builder
	cmd.Stderr = &stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s cannot take the mount over: %s (%w); the running version continues to serve it", binary.Name(), strings.TrimSpace(stderr.String()), err)
	}
	return nil
}

// Descriptors that checkBinary passes to `tierfs daemon --check`.
const (
	checkedTable    = 4
	checkedSettings = 5
)

// CheckTakeover returns an error if this binary cannot take over a running mount. It implements
// `tierfs daemon --check`, and reads the descriptors that the running daemon passes to that
// command.
func CheckTakeover() error {
	c, err := loadSettings(checkedSettings)
	if err != nil {
		return err
	}
	if c.Store.Backend == "sim" { // a backend that is no longer supported
		return errors.New("the store is in the running daemon's memory and would be lost; rehydrate everything, unmount, and mount with another store")
	}
	request, reply, err := session.InitOf(checkedTable)
	if err != nil {
		return err
	}
	if err := fs.CanTakeOver(request, reply); err != nil {
		return err
	}
	if skipsKeyCheck(os.Args[0]) {
		return nil
	}
	return checkKeysSurvive(c)
}

// execute replaces the binary of this process. It returns only if the exec fails, and the process
// then continues to serve.
func (d *daemon) execute(u upgrade) error {
	d.log.Info("handing the mount over", "binary", u.binary.Name())
	d.flusher.Pause()
	defer d.flusher.Resume()
	return d.keeper.Exec(int(u.binary.Fd()), []string{os.Args[0], "daemon", "--handed-over"}, d.options.Environ)
}
