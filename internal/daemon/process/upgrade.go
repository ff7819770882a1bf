package process

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/tierfs/tierfs/fs"
	"github.com/tierfs/tierfs/fs/pagecache"
	"github.com/tierfs/tierfs/fs/session"
	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/daemon/supervisor"
)

// Upgrader replaces the binary of a running daemon.
type Upgrader struct {
	keeper    *supervisor.Keeper
	environ   []string
	checkKeys func(context.Context) error
	flushers  []*pagecache.Flusher
	unmounted <-chan struct{}
	log       *slog.Logger
	requests  chan upgrade // Daemon.wait passes them to execute
}

// NewUpgrader returns the upgrader of a daemon. checkKeys returns an error if an upgrade would discard
// an encryption key. The flushers are paused for the exec.
func (e Env) NewUpgrader(checkKeys func(context.Context) error, flushers []*pagecache.Flusher, unmounted <-chan struct{}) *Upgrader {
	return &Upgrader{
		keeper: e.Keeper, environ: e.Environ, log: e.Log,
		checkKeys: checkKeys, flushers: flushers, unmounted: unmounted, requests: make(chan upgrade),
	}
}

// upgrade is a request to replace the binary of this process.
type upgrade struct {
	binary *os.File
	failed chan error // receives the error if the exec fails
}

// checkTimeout is how long `daemon --check` of a new binary may take.
const checkTimeout = 20 * time.Second

// Upgrade implements admin.Daemon. It first checks that the new binary can read the state that this
// daemon would hand over.
func (up *Upgrader) Upgrade(ctx context.Context, what admin.UpgradeRequest) (commit func() error, err error) {
	if up.keeper.Kind() == supervisor.None {
		return nil, errors.New("this mount has no supervisor, so it cannot be upgraded in place; unmount, and mount again")
	}
	if !strings.HasPrefix(what.Binary, skipKeysPrefix) {
		if err := up.checkKeys(ctx); err != nil {
			return nil, err
		}
	}
	binary, err := os.Open(what.Binary)
	if err != nil {
		return nil, err
	}
	if err := up.checkBinary(ctx, binary); err != nil {
		return nil, errors.Join(err, binary.Close())
	}
	return func() error {
		u := upgrade{binary, make(chan error, 1)}
		defer binary.Close()
		select {
		case up.requests <- u:
			return <-u.failed
		case <-up.unmounted:
			return errors.New("the directory was unmounted during the upgrade")
		}
	}, nil
}

// checkBinary runs `daemon --check` of a binary. That command reads the session table and the
// settings, and fails if the binary cannot take over the mount.
func (up *Upgrader) checkBinary(ctx context.Context, binary *os.File) error {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	files := []*os.File{binary}
	for _, name := range []string{KeptTable, keptSettings} {
		fd, err := Inherit(up.keeper, name)
		if err != nil {
			return err
		}
		f := os.NewFile(uintptr(fd), name)
		defer f.Close()
		files = append(files, f)
	}
	cmd := exec.CommandContext(ctx, "/proc/self/fd/3", "daemon", "--check")
	cmd.Args[0] = binary.Name()
	cmd.Env = up.environ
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
	if _, err := loadSettings(checkedSettings); err != nil {
		return err
	}
	request, reply, err := session.InitOf(checkedTable)
	if err != nil {
		return err
	}
	return fs.CanTakeOver(request, reply)
}

// execute replaces the binary of this process. It returns only if the exec fails, and the process
// then continues to serve.
func (up *Upgrader) execute(u upgrade) error {
	up.log.Info("handing the mount over", "binary", u.binary.Name())
	for _, f := range up.flushers {
		f.Pause()
		defer f.Resume()
	}
	return up.keeper.Exec(int(u.binary.Fd()), []string{os.Args[0], "daemon", "--handed-over"}, up.environ)
}

// skipKeysPrefix begins the path of a binary to which a daemon upgrades without checking its keys. The path
// has this spelling because a running daemon of 0.10.0 knows no other way to ask for that.
const skipKeysPrefix = "/./"

// WithoutKeyCheck returns the spelling of a binary's absolute path with which an upgrade proceeds
// even if it discards an encryption key.
func WithoutKeyCheck(binary string) string { return skipKeysPrefix + strings.TrimPrefix(binary, "/") }
