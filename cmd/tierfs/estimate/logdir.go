package estimate

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/mountinfo"
)

// logDir is one of the directories that the user named.
type logDir struct {
	path    string // absolute, without symbolic links
	info    fs.FileInfo
	space   linux.Space
	mounts  map[string]bool // all mount points of the machine
	broker  *layout.Broker
	bounds  layout.Bounds
	cluster string
	group   string // see Options.ShareGroup

	// Set by walk.
	partitions []*partition
	replicas   map[string]int // by topic
	warnings   []string
}

// openLogDir checks that a path is a log directory, and reads the broker's checkpoints.
func openLogDir(name string, o Options, others []*logDir) (*logDir, error) {
	clean, err := mountinfo.Clean(name)
	if err != nil {
		return nil, err
	}
	d := &logDir{path: clean, replicas: map[string]int{}}
	for _, step := range []func() error{
		d.checkUnmanaged,
		d.stat,
		func() error { return d.checkDistinct(others) },
		d.checkWhole,
		func() error { return d.findBroker(o) },
		d.readCheckpoints,
	} {
		if err := step(); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	d.cluster = d.broker.Cluster(d.read)
	d.group = o.ShareGroup(d.cluster)
	return d, nil
}

func (d *logDir) read(name string) ([]byte, error) { return readFile(filepath.Join(d.path, name)) }

// checkUnmanaged refuses a directory that has evicted segments or may have some. It consults the
// mount table first, so that it never touches a tierfs mount.
func (d *logDir) checkUnmanaged() error {
	if m, _, err := mountinfo.Find(d.path); err == nil {
		return fmt.Errorf("%w; `tierfs status %s` shows what is local and what is remote", ErrManaged, m.Point)
	}
	mounts, err := mountinfo.Mounts()
	if err != nil {
		return err
	}
	d.mounts = map[string]bool{}
	for _, m := range mounts {
		d.mounts[m.Point] = true
	}
	entries, err := readDir(d.path)
	switch {
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w; run the command as the broker's user (only root can read a "+
			"directory that tierfs manages while it is not mounted)", unix.EACCES)
	case vanished(err), errors.Is(err, unix.ENOTDIR):
		return fmt.Errorf("%w: %w; %s", ErrNotLogDirectory, errors.Unwrap(err), whichDirectory)
	case err != nil:
		return err
	}
	// If .tierfs is a file, tierfs was unmounted with every segment local.
	if slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		return e.IsDir() && (e.Name() == backing.StateDir || backing.IsGuard(e.Name()))
	}) {
		return errUnmounted
	}
	return nil
}

var errUnmounted = fmt.Errorf("%w, but not mounted; mount the log directory and run `tierfs status`", ErrManaged)

const whichDirectory = "name the directory from log.dirs (Kafka) or path (Iggy)"

func (d *logDir) stat() error {
	f, err := open(d.path, unix.O_DIRECTORY)
	if err != nil {
		return err
	}
	defer f.Close()
	d.info, err = f.Stat()
	if err != nil {
		return err
	}
	d.space, err = linux.SpaceOf(int(f.Fd()))
	return err
}

func (d *logDir) checkDistinct(others []*logDir) error {
	inside := func(a, b *logDir) bool { return strings.HasPrefix(a.path, b.path+"/") }
	for _, other := range others {
		if os.SameFile(d.info, other.info) || inside(d, other) || inside(other, d) {
			return fmt.Errorf("%w, because it overlaps %s; name each log directory once", ErrOverlap, other.path)
		}
	}
	return nil
}

// checkWhole refuses a part of a log directory. A partition would pass for a generic directory.
func (d *logDir) checkWhole() error {
	for _, b := range layout.Brokers() {
		if root, ok := rootOf(b, d.path); ok && d.detect(root) == b.Kind() {
			return fmt.Errorf("%w, but a part of one; run `tierfs estimate %s`", ErrNotLogDirectory, root)
		}
	}
	return nil
}

// rootOf returns the log directory that a path belongs to, going by names alone. Unlike
// Broker.RootOf, it also finds an Iggy streams directory that has another name.
func rootOf(b *layout.Broker, dir string) (root string, ok bool) {
	if root, ok := b.RootOf(dir); ok {
		return root, true
	}
	for root = filepath.Dir(dir); root != "/"; root = filepath.Dir(root) {
		below := dir[len(root)+1:]
		for _, partition := range []string{below, below + "/0"} {
			if p, _ := b.Classify(partition); p.Number != "" {
				return root, true
			}
		}
	}
	return "", false
}

// detect returns the layout of a directory, or "" if nothing in it tells.
func (d *logDir) detect(root string) layout.Kind {
	kind, _ := layout.Detect(func(dir string) (names []string, err error) {
		at := filepath.Join(root, dir)
		if dir != "" && d.mounts[at] { // it may be a tierfs mount, or hang
			return nil, nil
		}
		entries, err := readDir(at)
		for _, e := range entries {
			names = append(names, e.Name())
		}
		return names, err
	})
	return kind
}

func (d *logDir) findBroker(o Options) (err error) {
	kind := d.detect(d.path)
	switch {
	case kind == "" && o.Layout != layout.Generic:
		if found := d.logDirsBelow(); len(found) > 0 {
			return fmt.Errorf("%w, but a parent of one; run `tierfs estimate %s`", ErrNotLogDirectory, strings.Join(found, " "))
		}
		if o.Layout == "" {
			return fmt.Errorf("%w; %s, or set --layout", ErrNotLogDirectory, whichDirectory)
		}
	case o.Layout != "" && kind != "" && kind != o.Layout:
		d.warnings = append(d.warnings, fmt.Sprintf("%s: the layout is set to %s, but the directory looks like %s", d.path, o.Layout, kind))
	}
	if o.Layout != "" {
		kind = o.Layout
	}
	d.broker, err = layout.Find(kind, o.QuietTime)
	return err
}

// logDirsBelow returns the subdirectories that are log directories of a known broker.
func (d *logDir) logDirsBelow() (found []string) {
	entries, _ := readDir(d.path) // only for a hint
	for _, e := range entries {
		at := filepath.Join(d.path, e.Name())
		if !e.IsDir() {
			continue
		}
		if _, _, err := mountinfo.Find(at); err == nil {
			continue
		}
		if kind := d.detect(at); kind != "" && kind != layout.Generic {
			found = append(found, at)
		}
	}
	return found
}

func (d *logDir) readCheckpoints() (err error) {
	d.bounds, err = d.broker.Bounds(layout.CheckpointsIn(d.read))
	return err
}

// walk lists a directory and all below it. dir is relative to the log directory.
func (d *logDir) walk(ctx context.Context, dir string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	p := newPartition(d, dir)
	if dir != "" && d.mounts[p.fullPath()] {
		p.err = errors.New("another file system is mounted here, which tierfs does not support inside a log directory")
		d.partitions = append(d.partitions, p)
		return nil
	}
	entries, err := readDir(p.fullPath())
	if vanished(err) && dir != "" {
		return nil
	}
	p.err = err
	d.partitions = append(d.partitions, p)
	for _, e := range entries {
		name := e.Name()
		switch {
		case e.Type().IsRegular():
			p.addFile(name)
		case e.Type() == fs.ModeSymlink:
			d.noteLink(path.Join(dir, name))
		case e.IsDir() && name != "lost+found":
			if err := d.walk(ctx, path.Join(dir, name)); err != nil {
				return err
			}
		}
	}
	if len(p.starts) > 0 {
		d.replicas[p.name.Topic]++
	}
	return nil
}

// noteLink warns about a symbolic link that stands for a segment or a partition.
func (d *logDir) noteLink(link string) {
	_, isSegment := backing.SegmentBaseOffset(path.Base(link))
	if p, _ := d.broker.Classify(link); isSegment || p.Number != "" {
		d.warnings = append(d.warnings, filepath.Join(d.path, link)+": not counted, because tierfs does not tier symbolic links")
	}
}
