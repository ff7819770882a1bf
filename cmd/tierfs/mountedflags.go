package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/internal/exitcode"
	"github.com/tierfs/tierfs/internal/storeconn"
)

// checkMountedFlags handles the setting flags of a command that the daemon carries out with the
// mount's own settings. It rejects flags that name another store, and prints a note for all others.
func (p *program) checkMountedFlags(ctx context.Context, flags *settingFlags, client *admin.Client) error {
	if flags.file == "" && len(flags.settings) == 0 {
		return nil
	}
	s, err := client.Status(ctx, false)
	if err != nil {
		return err
	}
	own, _ := buildVersion() // other versions describe a store in other words
	if s.Version == own && slices.ContainsFunc(flags.settings, func(f config.Setting) bool { return f.Path == "store.backend" }) {
		c, err := flags.load(p)
		if err != nil {
			return err
		}
		if named := storeconn.URL(c); named != s.Store.Location {
			return exitcode.Usage(fmt.Errorf("%s is mounted with the store %s, but the flags name %s: leave them out, or unmount first", s.Mountpoint, s.Store.Location, named))
		}
	}
	fmt.Fprintf(p.stderr, "note: %s is mounted, so the mount's own settings apply (store %s), not those of the command line\n", s.Mountpoint, s.Store.Location)
	return nil
}

const (
	// ownershipTimeout is how long a mount in the background waits for the result of taking ownership.
	ownershipTimeout = 30 * time.Second
	ownershipPoll    = 50 * time.Millisecond
)

// confirmOwnership waits until a new mount with store.take_ownership owns its volume. The daemon
// claims it only after reads work. A failure is an error if a flag asked for ownership. If a file, a
// variable or fstab did, it is a warning: that setting applies to every later mount too.
func (p *program) confirmOwnership(ctx context.Context, c *config.Config) error {
	if !c.Store.TakeOwnership {
		return nil
	}
	point := cmp.Or(c.Mount.Mountpoint, c.Mount.Source)
	client, _, err := admin.Connect(p.runDir, point)
	if err == nil {
		err = awaitOwnership(ctx, client)
	}
	if err == nil {
		return nil
	}
	err = fmt.Errorf("%s is mounted and serves reads, but did not take ownership, so nothing is uploaded or evicted: %w", point, err)
	if c.Origin("store.take_ownership").Source == config.FromFlag && !p.forMount8 {
		return err
	}
	fmt.Fprintf(p.stderr, "warning: %v\n", err)
	return nil
}

func awaitOwnership(ctx context.Context, client *admin.Client) error {
	for deadline := time.Now().Add(ownershipTimeout); ; time.Sleep(ownershipPoll) {
		switch s, err := client.Status(ctx, false); {
		case err != nil || s.Owner:
			return err
		case s.Disowned:
			return errors.New(s.OwnerWhy)
		case time.Now().After(deadline):
			return fmt.Errorf("%s; the mount keeps trying, and `tierfs status` shows the result", cmp.Or(s.Store.Error, s.OwnerWhy))
		}
	}
}
