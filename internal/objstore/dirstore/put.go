package dirstore

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"

	"github.com/minio/crc64nvme"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/stall"
	"golang.org/x/sys/unix"
)

// maxRaces limits how often a Put starts over because a concurrent call removed its directory, or
// created and deleted its key.
const maxRaces = 1000

// maxCached is the size of the largest object that stays in the page cache after a Put. Larger
// objects are normally segments, whose copies would displace the data that consumers read.
const maxCached = 1 << 20

// attribute is the value of the extended attribute.
type attribute struct {
	CRC64NVME string            `json:"crc64nvme"`
	Metadata  map[string]string `json:"metadata,omitempty"`
}

// Put implements objstore.Store. The storage class is ignored.
func (s *Store) Put(ctx context.Context, key string, body objstore.Body, opts objstore.PutOptions) (objstore.PutResult, error) {
	if err := objstore.CheckPut(key, body, opts); err != nil {
		return objstore.PutResult{}, err
	}
	if err := checkKey(key); err != nil {
		return objstore.PutResult{}, err
	}
	tmp, err := s.createTemp()
	if err != nil {
		return objstore.PutResult{}, s.failure("put", key, err)
	}
	defer tmp.remove()
	if err := copyBody(ctx, tmp.fd, body); err != nil {
		if errno, ok := errors.AsType[writeError](err); ok {
			return objstore.PutResult{}, s.failure("put", key, errno.error)
		}
		return objstore.PutResult{}, fmt.Errorf("put %s: %w", key, err)
	}

	// On a network file system, the sync may send the whole object. It shows no progress, and cannot
	// be interrupted, so a timeout could only discard its result.
	resume := stall.Pause(ctx)
	err = tmp.finish(body, opts)
	resume()
	if err != nil {
		return objstore.PutResult{}, s.failure("put", key, err)
	}
	return objstore.PutResult{}, s.publish(ctx, tmp, key, body, opts.IfAbsent)
}

// publish gives the finished temporary file its final name.
func (s *Store) publish(ctx context.Context, tmp *temp, key string, body objstore.Body, ifAbsent bool) error {
	dirs, name := split(key)
	for range maxRaces {
		if ctx.Err() != nil {
			return fmt.Errorf("put %s: %w", key, context.Cause(ctx))
		}
		err := s.install(tmp, dirs, name, ifAbsent)
		switch err {
		case nil:
			return nil
		case unix.ENOENT:
			var st unix.Stat_t
			if err := unix.Fstat(s.root, &st); err != nil || st.Nlink == 0 {
				return s.failure("put", key, unix.ENOENT)
			}
		case unix.EEXIST:
			same, err := objstore.Same(ctx, s, key, body)
			if same {
				return s.syncExisting(key, dirs)
			}
			if err == nil {
				return fmt.Errorf("put %s: %w", key, objstore.ErrExists)
			}
			if !errors.Is(err, objstore.ErrNotFound) {
				return err
			}
			if s.isDir(dirs, name) {
				return s.failure("put", key, unix.EISDIR)
			}
		default:
			return s.failure("put", key, err)
		}
	}
	return fmt.Errorf("put %s: %w: its directory keeps being removed", key, objstore.ErrTransient)
}

// install makes one attempt to create the directories, link or rename the file, and sync the
// directories.
func (s *Store) install(tmp *temp, dirs []string, name string, ifAbsent bool) error {
	c, err := s.descend(dirs, true)
	if err != nil {
		return err
	}
	defer c.close()
	if ifAbsent {
		err = unix.Linkat(s.tmp, tmp.name, c.leaf(), name, 0)
	} else if err = unix.Renameat(s.tmp, tmp.name, c.leaf(), name); err == nil {
		tmp.name = "" // the file is now the object
	}
	if err != nil {
		return err
	}
	return c.sync()
}

// syncExisting makes an object durable that another writer has linked but may not have synced yet.
// The object's bytes were synced before the link.
func (s *Store) syncExisting(key string, dirs []string) error {
	c, err := s.descend(dirs, false)
	if err != nil {
		return s.failure("put", key, err)
	}
	defer c.close()
	return s.failure("put", key, c.sync())
}

func (s *Store) isDir(dirs []string, name string) bool {
	c, err := s.descend(dirs, false)
	if err != nil {
		return false
	}
	defer c.close()
	var st unix.Stat_t
	err = unix.Fstatat(c.leaf(), name, &st, unix.AT_SYMLINK_NOFOLLOW)
	return err == nil && st.Mode&unix.S_IFMT != unix.S_IFREG
}

// writeError is a failure of the store's file system, not of the body.
type writeError struct{ error }

// copyBody writes the body to fd and verifies its checksum.
func copyBody(ctx context.Context, fd int, body objstore.Body) error {
	r := body.Reader()
	sum := crc64nvme.New()
	buf := make([]byte, min(body.Size+1, 1<<20))
	for off := int64(0); ; {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		n, err := io.ReadFull(r, buf)
		if n > 0 {
			sum.Write(buf[:n])
			if werr := pwriteAll(fd, buf[:n], off); werr != nil {
				return writeError{werr}
			}
			off += int64(n)
		}
		if err == io.EOF || err == io.ErrUnexpectedEOF {
			break
		}
		if err != nil {
			return err
		}
	}
	if got := sum.Sum64(); got != body.CRC64NVME {
		return fmt.Errorf("%w: body has CRC-64 %016x, not %016x", objstore.ErrChecksum, got, body.CRC64NVME)
	}
	return nil
}

func pwriteAll(fd int, p []byte, off int64) error {
	for len(p) > 0 {
		n, err := unix.Pwrite(fd, p, off)
		if err == unix.EINTR {
			continue
		}
		if err != nil {
			return err
		}
		p = p[n:]
		off += int64(n)
	}
	return nil
}

// temp is a file in .tierfs-tmp. Its writer holds an flock on it.
type temp struct {
	s    *Store
	fd   int
	name string // "" after the file was renamed
}

func (s *Store) createTemp() (*temp, error) {
	for range maxRaces {
		t := &temp{s: s, name: rand.Text()}
		fd, err := unix.Openat(s.tmp, t.name, unix.O_RDWR|unix.O_CREAT|unix.O_EXCL|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0o600)
		if err != nil {
			return nil, err
		}
		t.fd = fd
		var st unix.Stat_t
		if err := unix.Flock(fd, unix.LOCK_EX|unix.LOCK_NB); err == nil {
			if err := unix.Fstat(fd, &st); err == nil && st.Nlink == 1 {
				return t, nil
			}
		} else if err != unix.EWOULDBLOCK {
			t.remove()
			return nil, err
		}
		t.remove() // a cleanup removed the file before it was locked
	}
	return nil, unix.EAGAIN
}

// finish writes the attribute, syncs the file, and drops a large file from the page cache.
func (t *temp) finish(body objstore.Body, opts objstore.PutOptions) error {
	value, err := attribute{CRC64NVME: fmt.Sprintf("%016x", body.CRC64NVME), Metadata: opts.Metadata}.encode()
	if err != nil {
		return err
	}
	if err := unix.Fsetxattr(t.fd, xattr, value, 0); err != nil {
		return err
	}
	if err := unix.Fsync(t.fd); err != nil {
		return err
	}
	if body.Size > maxCached {
		_ = unix.Fadvise(t.fd, 0, 0, unix.FADV_DONTNEED) // only a hint
	}
	return nil
}

func (t *temp) remove() {
	if t.name != "" {
		unix.Unlinkat(t.s.tmp, t.name, 0) // after a failure, the next startup removes the file
	}
	unix.Close(t.fd)
}

// readAttribute sets the checksum and metadata of info from the extended attribute, if the file has
// it.
func readAttribute(fd int, info *objstore.Info) error {
	buf := make([]byte, 1<<10)
	n, err := unix.Fgetxattr(fd, xattr, buf)
	if err == unix.ERANGE {
		buf = make([]byte, 8<<10)
		n, err = unix.Fgetxattr(fd, xattr, buf)
	}
	if err == unix.ENODATA || err == unix.EOPNOTSUPP {
		return nil
	}
	if err != nil {
		return err
	}
	return parseAttribute(buf[:n], info)
}

// parseAttribute decodes the value of the extended attribute into info.
func parseAttribute(value []byte, info *objstore.Info) error {
	var a attribute
	if err := json.Unmarshal(value, &a); err != nil {
		return fmt.Errorf("extended attribute %s: %w", xattr, err)
	}
	crc, err := strconv.ParseUint(a.CRC64NVME, 16, 64)
	if err != nil {
		return fmt.Errorf("extended attribute %s: %w", xattr, err)
	}
	info.Metadata = a.Metadata
	info.CRC64NVME = crc
	info.HasCRC = true
	return nil
}

// encode returns the value of the attribute in its shortest form, because the file system limits
// its size.
func (a attribute) encode() ([]byte, error) {
	var value bytes.Buffer
	enc := json.NewEncoder(&value)
	enc.SetEscapeHTML(false)
	err := enc.Encode(a)
	return bytes.TrimSpace(value.Bytes()), err
}
