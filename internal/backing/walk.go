package backing

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
)

// openDir opens a directory for reading. It fails if name is a symbolic link.
func openDir(parent int, name string) (int, error) {
	return linux.Open(parent, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
}

// walk recursively visits the directories that a broker can see, without crossing into other file
// systems. at is the path of dir relative to the root, and is "" for the root itself.
func walk(ctx context.Context, dir int, at string, visit func(dir int, path string, entries []os.DirEntry) error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	entries, err := linux.Entries(dir)
	if err == nil {
		err = visit(dir, at, entries)
	}
	if err != nil {
		return fmt.Errorf("scan %q: %w", at, err)
	}
	for _, e := range entries {
		if e.IsDir() && !Reserved(dir, at == "", e.Name()) {
			if err := walkInto(ctx, dir, path.Join(at, e.Name()), e.Name(), visit); err != nil {
				return err
			}
		}
	}
	return nil
}

func walkInto(ctx context.Context, parent int, at, name string, visit func(int, string, []os.DirEntry) error) error {
	fd, err := openDir(parent, name)
	if err != nil {
		return fmt.Errorf("scan %q: %w", at, err)
	}
	defer unix.Close(fd)
	var here, there unix.Stat_t
	if err := errors.Join(unix.Fstat(parent, &here), unix.Fstat(fd, &there)); err != nil {
		return err
	}
	if here.Dev != there.Dev {
		return nil // another file system is mounted here
	}
	return walk(ctx, fd, at, visit)
}
