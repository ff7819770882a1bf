package process

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/logging"
)

// BackgroundCommand is a command line of `tierfs mount`, without --background.
type BackgroundCommand struct {
	Args, Environ []string
	Stderr        io.Writer
}

// Start opens the log that the settings name, and calls startInBackground.
func (cmd BackgroundCommand) Start(ctx context.Context, c *config.Config) error {
	log, err := logging.Open(c.Log.File, cmd.Environ)
	if err != nil {
		return err
	}
	defer log.Close()
	return startInBackground(ctx, cmd.Args, cmd.Environ, log, cmd.Stderr)
}

// BackgroundMount is a broker's mount in the background.
type BackgroundMount struct {
	BackgroundCommand
	RunDir    string
	ForMount8 bool               // mount(8) is the caller, and takes any failure to mean "not mounted"
	Mounted   func(point string) // called when the mount serves reads
	Warn      func(string)
}

// Run starts the mount, and waits until its first problems and its ownership are known.
func (m BackgroundMount) Run(ctx context.Context, c *config.Config) error {
	if err := checkPaths(c); err != nil {
		return human.Usage(err)
	}
	if err := m.Start(ctx, c); err != nil {
		return err
	}
	point := cmp.Or(c.Mount.Mountpoint, c.Mount.Source)
	m.Mounted(point)
	warnOfProblems(ctx, m.RunDir, point, c.Store.TakeOwnership, m.Warn)
	if !c.Store.TakeOwnership {
		return nil
	}
	return m.confirmOwnership(ctx, c, point)
}

// confirmOwnership waits until a new mount with store.take_ownership owns its volume. A failure is
// an error if a flag asked for ownership. If a file, a variable or fstab did, it is a warning: that
// setting applies to every later mount too.
func (m BackgroundMount) confirmOwnership(ctx context.Context, c *config.Config, point string) error {
	err := awaitOwnership(ctx, m.RunDir, point)
	if err == nil {
		return nil
	}
	err = fmt.Errorf("%s is mounted and serves reads, but did not take ownership, so nothing is uploaded or evicted: %w", point, err)
	if c.Origin("store.take_ownership").Source == config.FromFlag && !m.ForMount8 {
		return err
	}
	fmt.Fprintf(m.Stderr, "warning: %v\n", err)
	return nil
}
