package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"regexp"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/holder"
	"github.com/tierfs/tierfs/internal/exitcode"
	"github.com/tierfs/tierfs/internal/settings"
	"github.com/tierfs/tierfs/mountinfo"
)

func (p *program) mountCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "mount [STORE] [DIR [MOUNTPOINT]]",
		Short: "Mount tierfs over a broker's log directory",
		Long: `Mount tierfs over DIR, the log directory of a stopped broker, and serve it until SIGTERM. Then start
the broker with its usual configuration. Mounting needs root.

DIR remains the backing directory for local data. With MOUNTPOINT, the broker sees it there instead.

Name the store with --store, in the settings file, or as an argument. Unlike rclone and
mountpoint-s3, tierfs does not show the bucket's objects: the mount shows the files of DIR. To
rebuild a directory from a store, use "tierfs restore".`,
		Example: `  # Mount in the foreground, as a service does
  tierfs mount --store s3://my-bucket/kafka /var/lib/kafka

  # Give the store first, and return when the mount is ready
  tierfs mount --background s3://my-bucket/kafka /var/lib/kafka

  # Use an S3-compatible server
  tierfs mount --store s3://my-bucket/kafka --store-s3-endpoint http://localhost:9000 /var/lib/kafka`,
		Args: func(cmd *cobra.Command, args []string) error {
			return between(0, 2)(cmd, slices.DeleteFunc(slices.Clone(args), storeScheme.MatchString))
		},
	}
	flags := addSettingFlags(cmd)
	var background bool
	cmd.Flags().BoolVar(&background, backgroundFlag, false, "return when the mount is ready, and keep it running; it logs to the journal or to log.file")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := flags.addMountArguments(args); err != nil {
			return exitcode.Usage(err)
		}
		if background {
			return p.mountInBackground(cmd.Context(), flags.input(p), withoutFlag(p.args, backgroundFlag))
		}
		return p.mount(cmd.Context(), flags.input(p))
	}
	return cmd
}

// storeScheme matches an argument that is the URL of a store rather than a directory.
var storeScheme = regexp.MustCompile(`^(fs:|[A-Za-z][A-Za-z0-9]*://)`)

// addMountArguments turns the arguments of `tierfs mount` into settings.
func (f *settingFlags) addMountArguments(args []string) error {
	paths := []config.Setting{{Path: "mount.source", Where: "DIR"}, {Path: "mount.mountpoint", Where: "MOUNTPOINT"}}
	for _, arg := range args {
		if !storeScheme.MatchString(arg) {
			paths[0].Value = arg
			f.settings, paths = append(f.settings, paths[0]), paths[1:]
		} else if err := (&urlFlag{&f.settings, storeArgument}).Set(arg); err != nil {
			return err
		}
	}
	return checkOneStore(f.settings)
}

// mount mounts and returns when the mount is gone. This process is the holder of a daemon, or
// the daemon itself if systemd keeps its descriptors.
func (p *program) mount(ctx context.Context, in config.Input) (err error) {
	log := p.newLog()
	getenv := os.Getenv
	if p.starter != nil {
		getenv = func(string) string { return "" } // a service manager waits for the command that started this process, not for this one
	}
	if getenv("FDSTORE") != "" {
		if err := holder.FlushIO(); err != nil {
			return err
		}
	}
	outer := getenv("NOTIFY_SOCKET") // Connect removes the variable
	keep, err := holder.Connect(getenv)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, keep.Close()) }()
	if keep.Has(keptFuse) { // the mount exists: paths lead into it, so the settings are not resolved again
		if givenUp, err := p.resume(ctx, keep, log); !givenUp || err != nil {
			return err
		}
	}
	c, from, err := p.mountSettings(in, log)
	if err != nil {
		return err
	}
	if p.starter != nil {
		if err := os.Chdir("/"); err != nil { // the disk of the directory in which somebody typed the command can be unmounted
			return err
		}
	}
	warnOfCachePath(c, log)
	if keep.Kind() != holder.Systemd {
		return p.hold(ctx, c, from, outer, log)
	}
	origin, err := from.memory()
	if err != nil {
		return err
	}
	defer origin.Close()
	if err := errors.Join(keepSettings(keep, c), keep.Put(keptOrigin, int(origin.Fd()))); err != nil {
		return err
	}
	return p.serve(ctx, keep, c, log)
}

// mountSettings returns the settings of a new mount and where they come from, or why nothing can be mounted with them.
func (p *program) mountSettings(in config.Input, log *slog.Logger) (*config.Config, settingsOrigin, error) {
	var from settingsOrigin
	c, err := settings.Load(in)
	if err != nil {
		return nil, from, err
	}
	setLevel(&p.level, c)
	logDoubts(log, c)
	if from, err = originOf(in, c); err != nil {
		return nil, from, err
	}
	if err := c.Resolve(); err != nil {
		return nil, from, exitcode.Usage(err)
	}
	if err := c.CheckStore(); err != nil {
		return nil, from, exitcode.Usage(fmt.Errorf("%w%s", err, missingStoreHint(c)))
	}
	if os.Geteuid() != 0 {
		return nil, from, fmt.Errorf("%s: only root can mount; run this command as root", c.Mount.Source)
	}
	return c, from, nil
}

// missingStoreHint returns the likely reason why a mount command names no store, or "".
func missingStoreHint(c *config.Config) string {
	if c.Store.Backend != "" {
		return ""
	}
	if _, below, err := mountinfo.Find(c.Mount.Mountpoint); err == nil && below == "" {
		return "; note that " + c.Mount.Mountpoint + " is already mounted"
	}
	return when(c.Mount.Source != c.Mount.Mountpoint,
		fmt.Sprintf("; %s was taken as DIR, so write fs:%[1]s if it is the store", c.Mount.Source))
}
