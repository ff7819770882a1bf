package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/cmd/tierfs/ctl"
	"github.com/tierfs/tierfs/internal/human"
)

// Exit statuses of mount(8) and umount(8).
const (
	mountUsage  = 1
	mountFailed = 32
)

// helperOf returns the helper to run if mount(8) or umount(8) has invoked this program under the
// given name, and nil for other names. umount(8) chooses its helper by the file system type that
// the kernel reports, which is fuse.tierfs.
func helperOf(name string) func(p *program, args []string) (status int) {
	switch filepath.Base(name) {
	case "mount.tierfs", "mount.fuse.tierfs":
		return (*program).mountHelper
	case "umount.tierfs", "umount.fuse.tierfs":
		return (*program).unmountHelper
	}
	return nil
}

// mountHelper implements mount.tierfs. It returns when the mount serves reads.
func (p *program) mountHelper(args []string) (status int) {
	p.forMount8 = true
	h, err := parseMountArgs(args)
	if err == nil {
		err = h.run(p)
	}
	p.printError(err)
	return helperStatus(err)
}

// helperStatus returns the exit status for err by the conventions of mount(8).
func helperStatus(err error) int {
	switch exitStatus(err) {
	case 0:
		return 0
	case 2:
		return mountUsage
	}
	return mountFailed
}

// mountCall is a parsed invocation by mount(8).
type mountCall struct {
	backingDir, point string
	settings          []string // as flags of `tierfs mount`
	flags             uintptr  // for mount(2), in addition to the flags of every mount
	fake              bool     // only check the settings
}

// helperFlags returns a flag set for the arguments that mount(8) and umount(8) pass to a helper:
// -t, and a boolean flag for each of the letters.
func helperFlags(name, letters string) *pflag.FlagSet {
	flags := pflag.NewFlagSet(name, pflag.ContinueOnError)
	flags.Usage = func() {}
	for _, letter := range letters {
		flags.BoolP("flag-"+string(letter), string(letter), false, "")
	}
	flags.StringP("type", "t", "", "")
	return flags
}

// parseMountArgs parses SOURCE MOUNTPOINT [-fnsvrw] [-o OPTIONS] [-t TYPE].
func parseMountArgs(args []string) (*mountCall, error) {
	flags := helperFlags("mount.tierfs", "fnsvrw")
	options := flags.StringArrayP("options", "o", nil, "")
	if err := flags.Parse(args); err != nil {
		return nil, human.Usage(fmt.Errorf("mount.tierfs: %w", err))
	}
	if flags.NArg() != 2 {
		return nil, human.Usage(errors.New("usage: mount.tierfs SOURCE MOUNTPOINT [-fnsv] [-o OPTIONS]"))
	}
	h := &mountCall{fake: flags.Changed("flag-f")}
	if flags.Changed("flag-r") {
		h.flags = unix.MS_RDONLY
	}
	var err1, err2 error
	h.backingDir, err1 = filepath.Abs(flags.Arg(0))
	h.point, err2 = filepath.Abs(flags.Arg(1))
	if storeScheme.MatchString(flags.Arg(0)) {
		h.backingDir, h.settings = h.point, []string{"--store=" + flags.Arg(0)}
	}
	return h, errors.Join(err1, err2, h.apply(splitOptions(strings.Join(*options, ",")), flags.Changed("flag-s")))
}

// splitOptions splits options at commas that are not in quotes, and removes the quotes.
func splitOptions(s string) (list []string) {
	var item strings.Builder
	quoted := false
	for _, c := range s + "," {
		switch {
		case c == '"':
			quoted = !quoted
		case c == ',' && !quoted:
			if item.Len() > 0 {
				list = append(list, item.String())
			}
			item.Reset()
		default:
			item.WriteRune(c)
		}
	}
	return list
}

// ignoredOptions lists the mount options that tierfs accepts and ignores. They are meant for
// mount(8) or systemd, or already apply to every tierfs mount.
var ignoredOptions = []string{
	"defaults", "rw", "auto", "noauto", "nofail", "_netdev", "user", "nouser", "users", "owner", "group", "comment", "uhelper", "helper",
	"suid", "nosuid", "dev", "nodev", "exec", "async", "atime", "noatime", "diratime", "nodiratime", "relatime", "norelatime", "strictatime", "nostrictatime",
	"lazytime", "nolazytime", "nomand", "silent", "loud", "allow_other", "default_permissions", "nonempty",
}

// apply turns mount options into flags for mount(2) and into tierfs settings. An unknown option is
// an error unless sloppy is set.
func (h *mountCall) apply(options []string, sloppy bool) error {
	known := mountCommand(new(program)).Flags()
	for _, option := range options {
		name, value, valued := strings.Cut(option, "=")
		flag := strings.NewReplacer(".", "-", "_", "-").Replace(name)
		_, secret := secretKey(flag)
		switch {
		case name == "ro":
			h.flags |= unix.MS_RDONLY
		case name == "noexec":
			h.flags |= unix.MS_NOEXEC
		case name == "remount":
			return human.Usage(errors.New("remount is not supported; change the settings and run `tierfs reload MOUNTPOINT`"))
		case slices.Contains(ignoredOptions, name), strings.HasPrefix(name, "x-"), strings.HasPrefix(name, "X-"):
		case flag == "read-only":
			return human.Usage(errors.New("mount(8) cannot start a read-only mount of a store; run `tierfs mount --read-only --from STORE MOUNTPOINT`"))
		case known.Lookup(flag) != nil && flag != backgroundFlag && flag != "help":
			if valued {
				flag += "=" + value
			}
			h.settings = append(h.settings, "--"+flag)
		case secret:
			return human.Usage(fmt.Errorf("the option %s would show a secret to every user; put it in a settings file, and name that file with config=FILE", name))
		case !sloppy:
			near := nearestFlag(known, flag)
			problem := human.WithAdvice("the option "+name+" is not known", human.When(near != "", "did you mean "+near+"?"))
			return human.Usage(errors.New(problem + "; options are settings, such as store=s3://bucket/prefix or cache.size=10GiB, and `tierfs config` lists them"))
		}
	}
	return nil
}

// run mounts in the background. It succeeds if the directory is already mounted there. `mount -a`
// cannot detect that case, because the mount table shows the volume's name instead of the backing
// directory.
func (h *mountCall) run(p *program) error {
	ctx := context.Background()
	p.stdout = io.Discard // mount(8) is silent on success
	if h.fake {
		return p.run(ctx, append([]string{"config"}, h.settings...))
	}
	if ctl.Serves(ctx, p.runDir, h.backingDir, h.point) {
		fmt.Fprintf(p.stderr, "tierfs: %s is already mounted\n", h.point)
		return nil
	}
	args := append([]string{"mount", "--" + backgroundFlag, h.backingDir}, h.settings...)
	if h.point != h.backingDir {
		args = slices.Insert(args, 3, h.point)
	}
	if err := p.run(ctx, args); err != nil || h.flags == 0 {
		return err
	}
	if err := ctl.AddMountFlags(h.point, h.flags); err != nil {
		return errors.Join(err, p.run(ctx, []string{"unmount", h.point}))
	}
	return nil
}

// unmountHelper implements `umount.fuse.tierfs MOUNTPOINT [-flnrv] [-t TYPE]`. Unlike umount(2), it
// waits for the daemon to exit, so that the backing disk can be unmounted next.
func (p *program) unmountHelper(args []string) (status int) {
	flags := helperFlags("umount.tierfs", "flnrv")
	err := flags.Parse(args)
	switch {
	case err != nil:
		err = human.Usage(fmt.Errorf("umount.tierfs: %w", err))
	case flags.NArg() != 1:
		err = human.Usage(errors.New("usage: umount.tierfs MOUNTPOINT [-flnrv]"))
	default:
		err = ctl.UnmountAt(p.runDir, flags.Arg(0), flags.Changed("flag-l"), flags.Changed("flag-f"))
	}
	p.printError(err)
	return helperStatus(err)
}
