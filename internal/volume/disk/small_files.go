package disk

import (
	"cmp"
	"errors"
	"io/fs"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux"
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

// ReadSmallFile returns the content of the file at a path relative to dir, provided that the
// directory's owner could read it.
func ReadSmallFile(dir int, name string) ([]byte, error) {
	content, err := backing.ReadAsOwner(dir, name, MaxSmallFile)
	if errors.Is(err, unix.ENOTDIR) { // a file behind a symlink is not in the directory
		return nil, linux.PathError("open", name, unix.ENOENT)
	}
	return content, err
}
