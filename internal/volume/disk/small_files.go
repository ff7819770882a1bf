package disk

import (
	"cmp"
	"errors"
	"io/fs"
	"path"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/internal/base/sys"
)

// MaxSmallFile is the limit for a broker's metadata file, in bytes.
const MaxSmallFile = 4 << 20

// ReadSmallFiles returns the contents of the files at these paths relative to dir. It skips missing
// files. If a file cannot be read, it returns the other files together with the first error.
func ReadSmallFiles(dir int, paths []string) (map[string][]byte, error) {
	var failure error
	out := map[string][]byte{}
	for _, name := range paths {
		b, err := ReadSmallFile(dir, name)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			failure = cmp.Or(failure, err)
			continue
		}
		out[name] = b
	}
	return out, failure
}

// ReadSmallFile returns the content of the file at a path relative to dir.
func ReadSmallFile(dir int, name string) ([]byte, error) {
	parent, base := path.Split(name)
	if parent != "" {
		fd, err := sys.Open(dir, parent, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
		if err != nil {
			return nil, err
		}
		defer unix.Close(fd)
		dir = fd
	}
	return durable.ReadFile(dir, base, MaxSmallFile)
}

// ReadCheckpoint reads a broker's checkpoint file.
func (d *Disk) ReadCheckpoint(name string) ([]byte, error) {
	return durable.ReadFile(d.Root, name, 64<<20)
}
