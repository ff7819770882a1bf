package human

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
)

// These are the limits for the files that users name, in bytes.
const (
	// MaxSettings is for settings, users and credentials. It allows about 40,000 users or topic rules.
	MaxSettings = 4 << 20
	// MaxPlan is for the files with an entry for each partition. It allows an attach of 100,000
	// partitions with a million group offsets.
	MaxPlan = 256 << 20
)

// ErrTooLarge reports a file above its limit.
var ErrTooLarge = errors.New("the file is too large")

// ReadFile reads and decodes a file of at most limit bytes.
func ReadFile(name string, limit int64) (string, error) {
	file, err := ReadBytes(name, limit)
	return Decode(file), err
}

// ReadBytes reads a file of at most limit bytes, which may be a pipe or a device.
func ReadBytes(name string, limit int64) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close() // read-only

	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if info.Size() <= limit { // the size of a pipe is 0
		content, err := io.ReadAll(io.LimitReader(f, limit+1))
		if int64(len(content)) <= limit {
			return content, err
		}
	}
	err = fmt.Errorf("%w: the limit is %d MiB; check that this is the right file", ErrTooLarge, limit>>20)
	return nil, &fs.PathError{Op: "read", Path: name, Err: err}
}
