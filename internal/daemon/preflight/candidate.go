package preflight

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/linux/mountinfo"
	"github.com/tierfs/tierfs/metrics/alert"
)

// candidate is a directory that is about to become a backing directory. A mount makes it
// inaccessible to all users but root, and tiers only the segments of a broker's log. Mounting the
// wrong directory therefore locks other programs out of their files, or tiers nothing.
type candidate struct {
	path  string
	fd    int
	fixed layout.Kind // the configured layout; "" for auto
}

// checkPath returns an error, which suggests the right command, if the backing directory is the
// wrong one to mount. If tierfs has mounted the directory before, checkPath only logs a warning.
func (s *BackingDir) checkPath(c *config.Config, log *slog.Logger) error {
	d := candidate{path: c.Mount.Source, fd: s.FD, fixed: settings.Layout(c)}
	var err error
	refuseMounts := func() error { return refuseMountsBelow(c) }
	for _, check := range []func() error{d.refuseSystemDir, refuseMounts, d.refusePart, d.refuseWithoutLog} {
		if err = check(); err != nil {
			break
		}
	}
	if err != nil && s.Known {
		log.Warn("this directory is probably the wrong one to mount; serving it because it was mounted before", "err", err)
		return nil
	}
	return err
}

// systemDirs lists directories that other programs on the host need.
var systemDirs = []string{
	"/bin", "/boot", "/dev", "/etc", "/home", "/lib", "/proc", "/root", "/run", "/sbin", "/sys", "/tmp", "/usr",
	"/var/cache", "/var/lib", "/var/log", "/var/spool", "/var/tmp",
}

// refuseSystemDir refuses a directory that is or contains one of systemDirs.
func (d candidate) refuseSystemDir() error {
	for _, dir := range systemDirs {
		if !contains(d.path, dir) {
			continue
		}
		err := fmt.Errorf("%s contains %s, which a mount would make inaccessible to all users but root; name the directory that the broker writes to", d.path, dir)
		if dir == d.path {
			err = fmt.Errorf("%s is used by more than one program, and a mount would make it inaccessible "+
				"to all users but root; name the directory that the broker writes to", d.path)
		}
		if logs := d.logsBelow(); len(logs) > 0 {
			err = fmt.Errorf("%w: %s", err, mountCommands(logs))
		}
		return err
	}
	return nil
}

// contains reports whether path is dir or is inside it. The comparison is lexical.
func contains(dir, path string) bool {
	return dir == path || strings.HasPrefix(path, strings.TrimSuffix(dir, "/")+"/")
}

// refuseMountsBelow refuses a backing directory or mount point that contains another mount, because
// the tierfs mount would hide it.
func refuseMountsBelow(c *config.Config) error {
	mounts, err := mountinfo.Mounts()
	if err != nil {
		return err
	}
	for _, dir := range []string{c.Mount.Source, c.Mount.Mountpoint} {
		for _, m := range mounts {
			if m.Point != dir && contains(dir, m.Point) {
				return fmt.Errorf("%s: another file system (%s) is mounted inside it, on %s, and would be hidden by the mount; mount "+
					"each log directory separately, such as `tierfs mount %[3]s`, or unmount that file system first", dir, m.Type, m.Point)
			}
		}
	}
	return nil
}

// refusePart refuses a directory inside a broker's data directory, such as a partition, because the
// broker could not remove it while it is mounted.
func (d candidate) refusePart() error {
	mounts, err := mountinfo.Mounts()
	if err != nil {
		return err
	}

	for _, b := range layout.Brokers() {
		root, ok := b.RootOf(d.path)
		if !ok {
			continue
		}
		whole := filepath.Join("/", root)
		kind, _ := layout.Detect(func(dir string) ([]string, error) {
			// A sibling on another file system is no partition, and that file system may hang.
			dir = filepath.Join(whole, dir)
			isOtherMount := func(m mountinfo.Mount) bool { return m.Point == dir && !contains(dir, d.path) }
			if slices.ContainsFunc(mounts, isOtherMount) {
				return nil, nil
			}
			return d.names(dir), nil
		})
		if kind == b.Kind() {
			return fmt.Errorf("%s is only a part of %s's directory %s, and the broker could not remove "+
				"it while it is mounted; mount the whole directory: `tierfs mount %[3]s`", d.path, kind, whole)
		}
	}
	return nil
}

// refuseWithoutLog refuses a directory that is not a broker's log directory, because nothing in it
// would be tiered.
func (d candidate) refuseWithoutLog() error {
	names := d.names(".")
	isData := func(name string) bool { return !strings.HasPrefix(name, ".") && name != "lost+found" }
	if !slices.ContainsFunc(names, isData) {
		return nil // the broker has not started yet
	}
	if d.fixed == layout.Generic || d.hasPartitions(names) {
		return nil
	}
	if logs := d.nestedLogs(); len(logs) > 0 {
		return fmt.Errorf("%s: the broker's log directory is a subdirectory of this one, and would not be tiered; use %s", d.path, mountCommands(logs))
	}
	if d.fixed != "" || kindOfDir(d.fd, ".") != "" {
		return nil
	}
	contents, settings := describeBrokers()
	return fmt.Errorf("%s is not a broker's log directory: it contains %s, but neither %s, nor segments "+
		"({20 digits}.log); a mount would make it inaccessible to all users but root; "+
		"name the right directory (%s), or add --mount-layout generic if you mean this one",
		d.path, abbreviate(names), contents, settings)
}

// describeBrokers returns two texts for messages: the typical contents of each broker's data
// directory, and the broker settings that name that directory.
func describeBrokers() (contents, settings string) {
	var known, named []string
	for _, b := range layout.Brokers() {
		if b.Kind() != layout.Generic {
			known = append(known, fmt.Sprintf("%s (%s)", strings.Join(b.Contents(), " nor "), b.Name()))
			named = append(named, b.Name()+": "+b.RootSetting())
		}
	}
	return strings.Join(known, ", nor "), strings.Join(named, ", ")
}

// NestedLogs returns the relative paths of the brokers' directories below a directory that has no
// partitions itself.
func NestedLogs(root int) []string { return candidate{fd: root}.nestedLogs() }

// nestedLogs is like [NestedLogs], but the paths begin with the candidate's path.
func (d candidate) nestedLogs() []string {
	if d.hasPartitions(d.names(".")) {
		return nil
	}
	return d.logsBelow()
}

// nestedLogsInterval is the time between two scans of a backing directory without partitions.
const nestedLogsInterval = 10 * time.Second

// WatchNestedLogs logs an error if the directory was mounted while empty, and a broker then creates
// its log in a subdirectory. It ends the alert and returns when the directory has partitions. It
// also returns when ctx ends.
func (s *BackingDir) WatchNestedLogs(ctx context.Context, c *config.Config, log *slog.Logger) {
	if settings.Layout(c) == layout.Generic {
		return
	}
	backingDir := candidate{path: c.Mount.Source, fd: s.FD}
	const condition = "nested log directory"
	defer alert.Clear(log, condition)
	reported := false
	for tick := time.Tick(nestedLogsInterval); !backingDir.hasPartitions(backingDir.names(".")); {
		switch logs := backingDir.logsBelow(); {
		case len(logs) == 0:
			reported = false
			alert.Clear(log, condition)
		case !reported:
			reported = true
			log.Error("nothing is tiered, because the broker's log directory is a subdirectory "+
				"of the mount; stop the broker, unmount, and mount that subdirectory",
				"source", backingDir.path, "instead", mountCommands(logs), alert.Ongoing(condition))
		}
		select {
		case <-ctx.Done():
			return
		case <-tick:
		}
	}
}

// abbreviate lists the first three names in sorted order, and the number of remaining names.
func abbreviate(names []string) string {
	slices.Sort(names)
	const few = 3
	if len(names) <= few {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:few], ", "), len(names)-few)
}

func mountCommands(dirs []string) string {
	for i, dir := range dirs {
		dirs[i] = "`tierfs mount " + dir + "`"
	}
	return strings.Join(dirs, " and ")
}

// hasPartitions reports whether the directory itself has partitions of a broker.
func (d candidate) hasPartitions(names []string) bool {
	if slices.ContainsFunc(names, isSegment) {
		return true
	}
	if broker, err := brokerOf(d.fd, "."); err == nil && broker != nil && !broker.ManyRoots() {
		return true
	}
	return slices.ContainsFunc(names, func(name string) bool {
		if strings.HasPrefix(name, ".") {
			return false
		}
		for _, b := range layout.Brokers() {
			if p, _ := b.Classify(name); b.Kind() != layout.Generic && p.Topic != "" {
				return !b.UsedFirst(p)
			}
		}
		return slices.ContainsFunc(d.names(name), isSegment)
	})
}

func isSegment(name string) bool {
	_, suffix, ok := segment.ParseBaseOffset(name)
	return ok && suffix == bucket.LogSuffix
}

const (
	maxDepth = 3   // levels below a candidate that logsBelow searches
	maxDirs  = 300 // entries that it examines
)

// logsBelow returns the brokers' directories below the candidate, within maxDepth and maxDirs.
func (d candidate) logsBelow() (found []string) {
	examined := 0
	for level, depth := []string{"."}, 0; depth < maxDepth && len(found) == 0; depth++ {
		var next []string
		for _, dir := range level {
			for _, name := range d.names(dir) {
				at := path.Join(dir, name)
				examined++
				if examined > maxDirs || strings.HasPrefix(name, ".") {
					continue
				}
				if kind := kindOfDir(d.fd, at); kind != "" && kind != layout.Generic {
					found = append(found, filepath.Join(d.path, at))
				}
				next = append(next, at)
			}
		}
		level = next
	}
	slices.Sort(found)
	return found
}

// names returns the entries of a directory, as a broker would see them. dir is absolute, or relative to
// the candidate. names returns nil if dir cannot be opened as a directory.
func (d candidate) names(dir string) []string {
	fd, err := unix.Openat(d.fd, dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil
	}
	f := os.NewFile(uintptr(fd), dir)
	defer f.Close()
	all, _ := f.Readdirnames(-1) // use the names read before an error
	names := all[:0]
	for _, name := range all {
		if name, ok := backing.Visible(name); ok {
			names = append(names, name)
		}
	}
	return names
}

// kindOfDir returns the kind of broker that a directory belongs to, or "" if there is none.
func kindOfDir(parent int, dir string) layout.Kind {
	if broker, err := brokerOf(parent, dir); err == nil && broker != nil {
		return broker.Kind()
	}
	return ""
}

// brokerOf returns the broker that a directory belongs to, or nil if there is none.
func brokerOf(parent int, dir string) (*layout.Broker, error) {
	fd, err := unix.Openat(parent, dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if errors.Is(err, unix.ENOTDIR) || errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ELOOP) {
		return nil, nil
	}
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: dir, Err: err}
	}
	defer unix.Close(fd)
	return backing.BrokerOf(fd, "", 0)
}
