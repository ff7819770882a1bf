package pagecache

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
)

// request asks for a sync, a write or a switch of descriptors.
type request struct {
	Sync   *syncFile  `json:"sync,omitempty"`
	Write  *writeFile `json:"write,omitempty"`
	Direct *setDirect `json:"direct,omitempty"`
}

// syncFile names a file of the mount. The paths are bytes, because a JSON string must be valid UTF-8.
type syncFile struct {
	Mountpoint []byte `json:"mountpoint"`
	Path       []byte `json:"path"` // below the mount point
	Inode      uint64 `json:"inode"`
	// OnlyWriteBack omits the sync of the backing file.
	OnlyWriteBack bool `json:"only_write_back,omitempty"`
	// Size, unless it is 0, is the size that the file gets first.
	Size int64 `json:"size,omitempty"`
}

// writeFile names a file of the mount like syncFile. The owner and the mode apply only to a new file.
type writeFile struct {
	Mountpoint []byte `json:"mountpoint"`
	Path       []byte `json:"path"`
	Content    []byte `json:"content"` // nil leaves the content alone
	UID        uint32 `json:"uid"`
	GID        uint32 `json:"gid"`
	Mode       uint32 `json:"mode"`
}

// response has an empty Error after a success.
type response struct {
	Error   string   `json:"error"`
	Missing []uint64 `json:"missing,omitempty"` // see Flusher.SetDirect
}

// Serve is the helper process. It answers each request on in until in ends.
func Serve(in io.Reader, out io.Writer) error {
	requests := json.NewDecoder(in)
	responses := json.NewEncoder(out)
	var known descriptors
	for {
		var r request
		if err := requests.Decode(&r); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		missing, err := r.do(&known)
		result := response{Missing: missing}
		if err != nil {
			result.Error = err.Error()
		}
		if err := responses.Encode(result); err != nil {
			return err
		}
	}
}

// do carries out the request. It keeps nothing open, because that would keep the mount busy.
func (r request) do(known *descriptors) (missing []uint64, _ error) {
	switch {
	case r.Sync != nil:
		return nil, r.Sync.do()
	case r.Write != nil:
		return nil, r.Write.do()
	case r.Direct != nil:
		return known.apply(*r.Direct)
	}
	return nil, errors.New("empty request")
}

func (r syncFile) do() error {
	mountpoint := string(r.Mountpoint)
	root, err := unix.Open(mountpoint, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return &os.PathError{Op: "open", Path: mountpoint, Err: err}
	}
	defer unix.Close(root)
	path := filepath.Join(mountpoint, string(r.Path))
	fd, err := linux.Open(root, string(r.Path), unix.O_RDONLY|unix.O_NOATIME, 0)
	if err != nil {
		return fmt.Errorf("%s: %w", mountpoint, err)
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return &os.PathError{Op: "stat", Path: path, Err: err}
	}
	var mount unix.Stat_t
	if err := unix.Fstat(root, &mount); err != nil {
		return &os.PathError{Op: "stat", Path: mountpoint, Err: err}
	}
	if st.Dev != mount.Dev { // another file system is mounted below, and has its own inode numbers
		return &os.PathError{Op: "open", Path: path, Err: unix.EXDEV}
	}
	if st.Ino != r.Inode {
		return fmt.Errorf("%s: is now inode %d, not %d", path, st.Ino, r.Inode)
	}
	if r.Size != 0 { // by path, because a process that opens a segment for writing counts as a broker
		if err := unix.Truncate("/proc/self/fd/"+strconv.Itoa(fd), r.Size); err != nil {
			return &os.PathError{Op: "truncate", Path: path, Err: err}
		}
	}
	if r.OnlyWriteBack {
		return os.NewSyscallError("sync_file_range", unix.SyncFileRange(fd, 0, 0, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT))
	}
	if err := unix.Fsync(fd); err != nil {
		return &os.PathError{Op: "fsync", Path: path, Err: err}
	}
	return nil
}

// do writes in place, because the broker may have mapped the file.
func (r writeFile) do() error {
	root, err := unix.Open(string(r.Mountpoint), unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return &os.PathError{Op: "open", Path: string(r.Mountpoint), Err: err}
	}
	defer unix.Close(root)

	if err := r.create(root); err != nil || r.Content == nil {
		return err
	}

	fd, err := linux.Open(root, string(r.Path), unix.O_WRONLY, 0)
	if err != nil {
		return err
	}
	f := os.NewFile(uintptr(fd), string(r.Path))
	_, err = f.Write(r.Content)
	if err == nil {
		err = f.Truncate(int64(len(r.Content)))
	}
	return errors.Join(err, f.Sync(), f.Close())
}

// create creates the file unless it exists. It does not open it for writing, like a broker would.
func (r writeFile) create(root int) error {
	fd, err := linux.Open(root, string(r.Path), unix.O_RDONLY|unix.O_CREAT|unix.O_EXCL, 0o600)
	if errors.Is(err, unix.EEXIST) {
		return nil
	}
	if err != nil {
		return err
	}
	f := os.NewFile(uintptr(fd), string(r.Path))
	return errors.Join(f.Chown(int(r.UID), int(r.GID)), f.Chmod(os.FileMode(r.Mode).Perm()), f.Close())
}
