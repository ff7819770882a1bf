package linux

import (
	"errors"

	"golang.org/x/sys/unix"
)

// Exists reports whether dir has an entry of that name. Only ENOENT counts as absent: code that
// deletes or repairs must not act on a file that it could not inspect.
func Exists(dir int, name string) (bool, error) {
	err := Stat(dir, name, new(unix.Stat_t))
	if errors.Is(err, unix.ENOENT) {
		return false, nil
	}
	return err == nil, err
}
