package durable

import (
	"errors"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// ReadFile returns the content of the regular file name. It fails with EFBIG for more than limit
// bytes, ELOOP for a symlink, EISDIR for a directory and EINVAL for any other file type. It does
// not block on a named pipe.
func ReadFile(dir int, name string, limit int64) ([]byte, error) {
	return disk{}.readFile(dir, name, limit)
}

func (d disk) readFile(dir int, name string, limit int64) ([]byte, error) {
	if err := checkName("read", dir, name); err != nil {
		return nil, err
	}
	fd, err := d.open(dir, name, unix.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer d.close(fd)
	var st unix.Stat_t
	if err := d.stat(fd, &st); err != nil {
		return nil, err
	}
	if err := checkReadable(st, limit); err != nil {
		return nil, &fs.PathError{Op: "read", Path: pathOf(dir, name), Err: err}
	}
	data := make([]byte, 0, st.Size+1) // one spare byte, so the last read can see EOF
	for {
		n := 0
		err := d.call("read", dir, name, func() (err error) {
			n, err = unix.Read(fd, data[len(data):cap(data)])
			return err
		})
		if err != nil || n == 0 {
			return data, err
		}
		data = data[:len(data)+n]
		if int64(len(data)) > limit {
			return nil, &fs.PathError{Op: "read", Path: pathOf(dir, name), Err: unix.EFBIG}
		}
		if len(data) == cap(data) {
			data = append(data, 0)[:len(data)]
		}
	}
}

// checkReadable returns an error unless st describes a regular file of at most limit bytes.
func checkReadable(st unix.Stat_t, limit int64) error {
	switch {
	case st.Mode&unix.S_IFMT == unix.S_IFDIR:
		return unix.EISDIR
	case st.Mode&unix.S_IFMT != unix.S_IFREG:
		return unix.EINVAL
	case st.Size > limit:
		return unix.EFBIG
	}
	return nil
}

// RemoveTemp removes the temporary files and directories that crashes left directly in dir, and then
// syncs dir, so that all remaining entries are durable. It must not run concurrently with another
// function of this package on dir, which would lose its temporary file. RemoveTemp continues after a
// failed removal and returns all errors joined.
func RemoveTemp(dir int) error {
	return disk{}.removeTemp(dir)
}

func (d disk) removeTemp(dir int) error {
	dir, done, err := d.syncable(dir)
	if err != nil {
		return err
	}
	defer done()
	names, err := d.names(dir)
	if err != nil {
		return err
	}
	var failed []error
	for _, name := range names {
		if !IsTemp(name) {
			continue
		}
		err := d.unlinkat(dir, name, 0)
		if errors.Is(err, unix.EISDIR) {
			err = d.unlinkat(dir, name, unix.AT_REMOVEDIR)
		}
		if err != nil && !errors.Is(err, unix.ENOENT) {
			failed = append(failed, err)
		}
	}
	return errors.Join(append(failed, d.fsync(dir))...)
}

func (d disk) names(dir int) ([]string, error) {
	fd, err := d.openDir(dir, ".")
	if err != nil {
		return nil, err
	}
	f := os.NewFile(uintptr(fd), pathOf(dir, ""))
	defer f.Close()
	return f.Readdirnames(-1)
}
