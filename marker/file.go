package marker

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux/durable"
)

// Write validates r, and atomically and durably writes it to the file name in the directory dir,
// with mode 0600. After a crash, the file has either its old content or the complete marker. If r
// is invalid, Write fails with [ErrField] and changes nothing. Otherwise it fails like
// durable.WriteFile.
func Write(dir int, name string, r Marker) error {
	if err := r.Validate(); err != nil {
		return fmt.Errorf("marker %s: %w", name, err)
	}
	b := r.Marshal()
	return durable.WriteFile(dir, name, b[:], 0o600)
}

// Read returns the marker in the file name of the directory dir. If the file is not a valid marker,
// Read fails like [Parse]. A file that is too long yields [ErrSize] without being read. Other
// errors come from durable.ReadFile, such as fs.ErrNotExist for a missing file.
func Read(dir int, name string) (Marker, error) {
	b, err := durable.ReadFile(dir, name, Size)
	if errors.Is(err, unix.EFBIG) {
		return Marker{}, fmt.Errorf("%s: marker: %w: %w", name, ErrSize, err)
	}
	if err != nil {
		return Marker{}, err
	}
	r, err := Parse(b)
	if err != nil {
		return Marker{}, fmt.Errorf("%s: %w", name, err)
	}
	return r, nil
}
