package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/fs"
	"github.com/tierfs/tierfs/holder"
	"github.com/tierfs/tierfs/internal/session"
)

func (p *program) upgradeCommand() *cobra.Command {
	var all bool
	cmd := p.onWhole("upgrade [MOUNTPOINT]", "Switch a running mount to this binary, without restarting the broker",
		func(ctx context.Context, c *admin.Client) error {
			binary, err := os.Readlink("/proc/self/exe")
			if err != nil {
				return err
			}
			return p.upgrade(ctx, c, binary)
		})
	cmd.Long = `Replace the daemon of a running mount with the binary that runs this command. The broker keeps its
open files, and its requests wait during the takeover. If the new binary cannot take over, the
running version continues to serve the mount. The packages run "tierfs upgrade --all" for you.`
	cmd.Example = `  # Upgrade one mount after installing a new binary
  tierfs upgrade /var/lib/kafka

  # Upgrade every mount that was started from this binary's path
  tierfs upgrade --all`
	cmd.Flags().BoolVar(&all, "all", false, "upgrade every mount whose daemon was started from this binary's path")
	one, oneMount := cmd.Args, cmd.RunE
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if all {
			return between(0, 0)(cmd, args)
		}
		return one(cmd, args)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if all {
			return interruptible(cmd.Context(), p.upgradeAll)
		}
		return oneMount(cmd, args)
	}
	return cmd
}

// takeoverPatience is how long a new binary may take until it serves. Opening a large volume
// takes seconds.
const takeoverPatience = 2 * time.Minute

func (p *program) upgrade(ctx context.Context, c *admin.Client, binary string) error {
	before, err := c.Status(ctx, false)
	if err != nil {
		return err
	}
	began := time.Now()
	if err := c.Upgrade(ctx, admin.UpgradeRequest{Binary: binary}); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, takeoverPatience)
	defer cancel()
	for {
		after, err := c.Status(ctx, false)
		switch {
		case ctx.Err() != nil:
			return fmt.Errorf("%s: the daemon does not respond after the upgrade: %w; see its log", before.Mountpoint, context.Cause(ctx))
		case err != nil || after.Takeovers == before.Takeovers:
			time.Sleep(5 * time.Millisecond) // a connection to the old binary ends with it
			continue
		case after.Binary != binary:
			return fmt.Errorf("%s: %s did not take the mount over, and %s continues to serve it; see the mount's log", after.Mountpoint, binary, after.Binary)
		}
		fmt.Fprintf(p.stdout, "%s: %s %s took over from %s %s after %s\n", after.Mountpoint, after.Binary, after.Version,
			before.Binary, before.Version, time.Since(began).Round(time.Millisecond))
		return nil
	}
}

// upgrade is a request to replace the binary of this process.
type upgrade struct {
	binary *os.File
	failed chan error // receives the error if that fails
}

// checkPatience is how long `daemon --check` of a new binary may take.
const checkPatience = 20 * time.Second

// Upgrade implements admin.Daemon. It first asks the new binary whether it can read what this daemon
// would leave to it.
func (d *daemon) Upgrade(ctx context.Context, what admin.UpgradeRequest) (commit func() error, err error) {
	if d.keep.Kind() == holder.None {
		return nil, errors.New("this mount has no supervisor, so it cannot be upgraded in place; unmount, and mount again")
	}
	binary, err := os.Open(what.Binary)
	if err != nil {
		return nil, err
	}
	if err := d.askBinary(ctx, binary); err != nil {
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

// askBinary runs `daemon --check` of a binary. That reads the table and the settings, and fails if it cannot take the mount over.
func (d *daemon) askBinary(ctx context.Context, binary *os.File) error {
	ctx, cancel := context.WithTimeout(ctx, checkPatience)
	defer cancel()
	files := []*os.File{binary}
	for _, name := range []string{keptTable, keptSettings} {
		fd, err := inherit(d.keep, name)
		if err != nil {
			return err
		}
		f := os.NewFile(uintptr(fd), name)
		defer f.Close()
		files = append(files, f)
	}
	cmd := exec.CommandContext(ctx, "/proc/self/fd/3", "daemon", "--check")
	cmd.Args[0], cmd.Env, cmd.ExtraFiles = binary.Name(), d.environ, files
	var said strings.Builder
	cmd.Stderr = &said
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s cannot take the mount over: %s (%w); the running version continues to serve it", binary.Name(), strings.TrimSpace(said.String()), err)
	}
	return nil
}

// Descriptors that askBinary gives to `tierfs daemon --check`.
const (
	checkedTable    = 4
	checkedSettings = 5
)

// checkTakeover is `tierfs daemon --check`; see askBinary.
func checkTakeover() error {
	c, err := loadSettings(checkedSettings)
	if err != nil {
		return err
	}
	if c.Store.Backend == "sim" { // earlier versions had it
		return errors.New("the store is in the running daemon's memory and would be lost; rehydrate everything, unmount, and mount with another store")
	}
	request, reply, err := session.InitOf(checkedTable)
	if err != nil {
		return err
	}
	return fs.CanTakeOver(request, reply)
}

// execute replaces the binary of this process. It returns only if that fails; then this process goes on serving.
func (d *daemon) execute(u upgrade) error {
	d.log.Info("handing the mount over", "binary", u.binary.Name())
	d.flusher.Pause()
	defer d.flusher.Resume()
	return d.keep.Exec(int(u.binary.Fd()), []string{os.Args[0], "daemon", "--handed-over"}, d.environ)
}
