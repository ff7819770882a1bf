// Package binaries builds tierfs for the tests, the demo and the benchmarks.
//
// Processes that have the same directory in TIERFS_TEST_BINARIES share their binaries: the first
// process that needs a variant builds it, and the others wait for its lock. Nothing is ever
// rebuilt, so each run needs a fresh directory. Without the variable, a process uses a temporary
// directory.
//
// A test that changes or removes a binary must make a copy first.
package binaries

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

const variable = "TIERFS_TEST_BINARIES"

// Dir is a directory with a subdirectory for each variant. It is safe for concurrent use.
type Dir struct {
	path      string
	temporary bool
}

// Open returns the directory of this run, or creates a temporary one.
func Open() (*Dir, error) {
	if path := os.Getenv(variable); path != "" {
		if !filepath.IsAbs(path) { // each test package runs in a different directory
			return nil, fmt.Errorf("%s=%s is not an absolute path", variable, path)
		}
		return &Dir{path: path}, nil
	}
	path, err := os.MkdirTemp("", "tierfs-binaries-")
	if err != nil {
		return nil, err
	}
	return &Dir{path: path, temporary: true}, nil
}

// Close removes the directory if it is temporary.
func (d *Dir) Close() error {
	if !d.temporary {
		return nil
	}
	return os.RemoveAll(d.path)
}

// Get returns the path of a variant, and builds it if necessary. The file's name is tierfs. The
// path has no symbolic links, like the one that `tierfs status` reports.
func (d *Dir) Get(ctx context.Context, v Variant) (string, error) {
	return d.once(string(v), func(path string) error { return v.build(ctx, path) })
}

// once calls build unless the named subdirectory already has its binary.
func (d *Dir) once(name string, build func(path string) error) (string, error) {
	dir := filepath.Join(d.path, name)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	lock, err := os.Open(dir)
	if err != nil {
		return "", err
	}
	defer lock.Close()
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX); err != nil {
		return "", fmt.Errorf("lock %s: %w", dir, err)
	}
	path := filepath.Join(dir, "tierfs")
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		incomplete := path + ".new" // a killed build must not leave a file under the final name
		if err := build(incomplete); err != nil {
			return "", fmt.Errorf("build the variant %s of tierfs: %w", name, err)
		}
		if err := os.Rename(incomplete, path); err != nil {
			return "", err
		}
	}
	return filepath.EvalSymlinks(path)
}
