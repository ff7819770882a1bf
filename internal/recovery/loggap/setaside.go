package loggap

import (
	"fmt"
	"path"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
)

// asideDir is the subdirectory of a partition that has one directory for each repaired gap.
const asideDir = "tierfs-gaps"

// setAside moves the files after a gap out of Kafka's sight, and returns their new directory,
// relative to the partition's.
func (r *repairer) setAside(p *partition, g gap) (string, error) {
	names := p.moveOrder(g.next)
	parent, err := backing.MkdirAsOwner(p.dir, asideDir)
	if err != nil {
		return "", err
	}
	defer unix.Close(parent)
	name, err := asideName(parent, g, names)
	if err != nil {
		return "", err
	}
	dir, err := backing.MkdirAsOwner(parent, name)
	if err != nil {
		return "", err
	}
	defer unix.Close(dir)
	for _, n := range names {
		err := durable.Rename(p.dir, n, dir, n)
		if err == nil && r.moved != nil {
			err = r.moved()
		}
		if err != nil {
			return "", err
		}
	}
	return path.Join(asideDir, name), nil
}

// asideName returns the first directory for a gap that has none of the files. An interrupted repair
// thus continues in its directory, and a gap that has recurred gets a new one.
func asideName(parent int, g gap, files []string) (string, error) {
	name := g.String()
	for k := 2; ; k++ {
		taken := false
		for _, file := range files {
			exists, err := linux.Exists(parent, path.Join(name, file))
			if err != nil {
				return "", err
			}
			taken = taken || exists
		}
		if !taken {
			return name, nil
		}
		name = fmt.Sprintf("%s.%d", g, k)
	}
}

// moveOrder lists Kafka's files from a base offset on: the sidecar files, then the log files, newest
// first. So the gap stays detectable until the last move, and no index is left without its segment.
// Upload markers stay: the volume garbage-collects the object of a marker whose segment is gone.
func (p *partition) moveOrder(from uint64) []string {
	var sidecars, logs []string
	for _, f := range slices.Backward(p.files) {
		switch {
		case f.base < from || backing.Hidden(f.name):
		case f.suffix == bucket.LogSuffix:
			logs = append(logs, f.name)
		default:
			sidecars = append(sidecars, f.name)
		}
	}
	return append(sidecars, logs...)
}

// Watch returns a function that lists the set-aside directories that still exist, sorted, by their
// paths below root. Only its first call visits every partition, because repairs precede the mount.
// It omits what it cannot read.
func Watch(root int) func() []string {
	parents := sync.OnceValue(func() (found []string) {
		for _, name := range list(root, ".") {
			parent := path.Join(name, asideDir)
			if exists, _ := linux.Exists(root, parent); exists { // the name may be that of a file
				found = append(found, parent)
			}
		}
		return found
	})
	return func() (dirs []string) {
		for _, parent := range parents() {
			for _, name := range list(root, parent) {
				dirs = append(dirs, path.Join(parent, name))
			}
		}
		return dirs
	}
}

// list returns the sorted names of a directory's subdirectories.
func list(root int, name string) (dirs []string) {
	dir, err := openDir(root, name)
	if err != nil {
		return nil
	}
	defer unix.Close(dir)
	entries, _ := linux.Entries(dir)
	for _, e := range entries {
		if e.IsDir() {
			dirs = append(dirs, e.Name())
		}
	}
	slices.Sort(dirs)
	return dirs
}
