package restore

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
)

// inDir opens the directory name in parent and calls do with it.
func inDir(parent int, name string, do func(dir int) error) error {
	dir, err := linux.Open(parent, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	return do(dir)
}

// iggyDirs returns the paths that match a pattern in the "partitions" directories of Iggy's topics.
// An empty pattern gives those directories themselves.
func iggyDirs(root int, pattern string) (paths []string) {
	for _, streams := range []string{"streams", ""} {
		// Glob fails only for a malformed pattern.
		found, _ := fs.Glob(os.DirFS(fmt.Sprintf("/proc/self/fd/%d", root)), path.Join(streams, "[0-9]*/topics/*/partitions", pattern))
		paths = append(paths, found...)
	}
	return paths
}

// makeDirs creates the directories of a path, owned by the broker, and returns a descriptor of the
// last directory.
func (r *run) makeDirs(parent int, at string) (int, error) {
	name, rest, nested := strings.Cut(at, "/")
	o := r.seedOptions()
	dir, err := durable.Mkdir(parent, name, o.DirMode())
	if err != nil {
		return -1, err
	}
	if err = o.SetOwner(dir, name, o.DirMode()); err == nil && !nested {
		return dir, nil
	}
	defer unix.Close(dir)
	if err != nil {
		return -1, err
	}
	return r.makeDirs(dir, rest)
}

// writeFiles creates directories below parent, and writes files into them or into parent itself.
func (r *run) writeFiles(parent int, dirs []string, files map[string][]byte) error {
	for _, at := range dirs {
		dir, err := r.makeDirs(parent, at)
		if err != nil {
			return err
		}
		_ = unix.Close(dir) // only opened for reading
	}
	for name, content := range files {
		write := func(dir int) error { return r.writeFile(dir, path.Base(name), content, r.seedOptions().FileMode()) }
		if err := inDir(parent, path.Dir(name), write); err != nil {
			return err
		}
	}
	return nil
}

// writeFile durably writes a file that belongs to the broker.
func (r *run) writeFile(dir int, name string, content []byte, mode uint32) error {
	if err := durable.WriteFile(dir, name, content, mode); err != nil {
		return err
	}
	fd, err := linux.Open(dir, name, unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return r.seedOptions().SetOwner(fd, name, mode)
}
