// Package durable changes files and directories atomically: a crash of the process or the machine
// at any point leaves either the state before the call or the state after it.
//
// When a function returns nil, the new state survives a power loss. When it returns an error, the
// disk is in the old state or the new state, never in between. The new state, possibly not yet
// durable, occurs only if the final fsync of a directory failed, which means that the disk is
// failing.
//
// Directories are passed as file descriptors, and names are single path components. Nothing is
// resolved by path, so a mount over the backing directory has no effect. A directory descriptor may
// be O_PATH; because fsync rejects such descriptors, the package then opens "." below it. Symlinks
// are never followed. System calls are retried on EINTR.
//
// A crash can leave temporary files and empty temporary directories. IsTemp recognizes their names,
// and RemoveTemp removes them.
//
// An existing name is not necessarily durable: the process that created it may have been killed
// before its fsync. The next process must call RemoveTemp or SyncDir on a directory before it acts
// on the directory's entries.
//
// All functions are safe for concurrent use, except as noted for RemoveTemp. Errors are
// *fs.PathError or *os.LinkError values that wrap the errno and contain the full path. The file
// system must support renameat2 with RENAME_NOREPLACE, as ext4, XFS, btrfs, tmpfs and overlayfs do.
package durable

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"strings"

	"golang.org/x/sys/unix"
)

// TempPrefix is the prefix of every temporary file and directory. The functions of this package
// reject names with this prefix (EINVAL).
const TempPrefix = ".tierfs-tmp-"

// IsTemp reports whether name is a temporary name: TempPrefix followed by 16 hex digits. Any other
// name with the prefix may belong to the broker, since a Kafka partition directory is a topic name,
// a dash and at most 10 digits.
func IsTemp(name string) bool {
	id, ok := strings.CutPrefix(name, TempPrefix)
	if !ok || len(id) != 2*tempBytes {
		return false
	}
	return strings.Trim(id, "0123456789abcdef") == ""
}

// WriteFile atomically replaces the content of name with data. It writes a temporary file, syncs
// it, renames it and syncs the directory, so a reader sees either the old file or the new file. The
// file's permission bits are exactly perm, regardless of the umask.
func WriteFile(dir int, name string, data []byte, perm uint32) error {
	return disk{}.writeFile(dir, name, data, perm, 0)
}

// CreateFile is like WriteFile, but fails with EEXIST and changes nothing if name exists. Exactly
// one of several concurrent callers succeeds.
func CreateFile(dir int, name string, data []byte, perm uint32) error {
	return disk{}.writeFile(dir, name, data, perm, unix.RENAME_NOREPLACE)
}

// Rename renames oldName to newName, replacing any existing file, and syncs the new directory and
// then the old directory (once if they are the same). It does not sync the file's content. As in
// POSIX, it does nothing if both names are links to the same inode.
func Rename(oldDir int, oldName string, newDir int, newName string) error {
	return disk{}.rename(oldDir, oldName, newDir, newName)
}

// Unlink removes name, which must not be a directory, and syncs the directory. No space is freed
// while another link or an open descriptor refers to the inode.
func Unlink(dir int, name string) error {
	return disk{}.unlink(dir, name)
}

// Mkdir opens the directory name, and first creates it durably if it is missing. A new directory
// has exactly the permission bits perm, regardless of the umask; an existing directory keeps its
// mode. The parent is synced in both cases. The caller must close the returned descriptor, which is
// open for reading. The error is ENOTDIR if name is not a directory.
func Mkdir(dir int, name string, perm uint32) (fd int, err error) {
	return disk{}.mkdir(dir, name, perm)
}

// SyncDir makes the current entries of dir durable.
func SyncDir(dir int) error {
	return disk{}.syncDir(dir)
}

// SyncFile makes the content and attributes of the open file fd durable, but not its name. After an
// error the content on disk is unknown, because the kernel reports a failed write only once and
// then marks the page clean.
func SyncFile(fd int) error {
	return disk{}.fsync(fd)
}

func (d disk) writeFile(dir int, name string, data []byte, perm uint32, flags uint) error {
	if err := checkName("write", dir, name); err != nil {
		return err
	}
	dir, done, err := d.syncable(dir)
	if err != nil {
		return err
	}
	defer done()
	temp, err := d.writeTemp(dir, data, perm)
	if err != nil {
		return err
	}
	if err := d.renameat2(dir, temp, dir, name, flags); err != nil {
		d.discard(dir, temp, 0)
		return err
	}
	return d.fsync(dir)
}

// writeTemp creates a temporary file, syncs it and returns its name. It leaves no file after an
// error.
func (d disk) writeTemp(dir int, data []byte, perm uint32) (string, error) {
	for {
		name := tempName()
		fd, err := d.open(dir, name, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL, 0o600)
		if errors.Is(err, unix.EEXIST) {
			continue
		}
		if err != nil {
			return "", err
		}
		err = d.writeAndSync(fd, dir, name, data, perm)
		d.close(fd)
		if err != nil {
			d.discard(dir, name, 0)
			return "", err
		}
		return name, nil
	}
}

// writeAndSync writes data to the new file fd, sets its mode and syncs it. dir and name identify
// the file in errors.
func (d disk) writeAndSync(fd, dir int, name string, data []byte, perm uint32) error {
	for len(data) > 0 {
		n := 0
		err := d.call("write", dir, name, func() (err error) {
			n, err = unix.Write(fd, data)
			return err
		})
		if err != nil {
			return err
		}
		data = data[n:]
	}
	if err := d.call("fchmod", dir, name, func() error { return unix.Fchmod(fd, perm) }); err != nil {
		return err
	}
	return d.call("fsync", dir, name, func() error { return unix.Fsync(fd) })
}

func (d disk) rename(oldDir int, oldName string, newDir int, newName string) error {
	if err := checkName("rename", oldDir, oldName); err != nil {
		return err
	}
	if err := checkName("rename", newDir, newName); err != nil {
		return err
	}
	same, err := d.sameDir(oldDir, newDir)
	if err != nil {
		return err
	}
	oldDir, doneOld, err := d.syncable(oldDir)
	if err != nil {
		return err
	}
	defer doneOld()
	newDir, doneNew, err := d.syncable(newDir)
	if err != nil {
		return err
	}
	defer doneNew()
	if err := d.renameat2(oldDir, oldName, newDir, newName, 0); err != nil {
		return err
	}
	// Sync the new directory first: after a crash the file may have both names, but never neither.
	if err := d.fsync(newDir); err != nil || same {
		return err
	}
	return d.fsync(oldDir)
}

func (d disk) unlink(dir int, name string) error {
	if err := checkName("unlink", dir, name); err != nil {
		return err
	}
	dir, done, err := d.syncable(dir)
	if err != nil {
		return err
	}
	defer done()
	if err := d.unlinkat(dir, name, 0); err != nil {
		return err
	}
	return d.fsync(dir)
}

func (d disk) mkdir(dir int, name string, perm uint32) (int, error) {
	if err := checkName("mkdir", dir, name); err != nil {
		return -1, err
	}
	dir, done, err := d.syncable(dir)
	if err != nil {
		return -1, err
	}
	defer done()
	fd, err := d.openDir(dir, name)
	if errors.Is(err, unix.ENOENT) {
		fd, err = d.makeDir(dir, name, perm)
	}
	if errors.Is(err, unix.EEXIST) { // another caller created the directory first
		fd, err = d.openDir(dir, name)
	}
	if err != nil {
		return -1, err
	}
	if err := d.fsync(dir); err != nil {
		d.close(fd)
		return -1, err
	}
	return fd, nil
}

// makeDir creates a directory under a temporary name and renames it, so that the final name never
// exists with the wrong mode.
func (d disk) makeDir(dir int, name string, perm uint32) (int, error) {
	temp := tempName()
	err := d.call("mkdirat", dir, temp, func() error { return unix.Mkdirat(dir, temp, 0o700) })
	if err != nil {
		return -1, err
	}
	fd, err := d.openDir(dir, temp)
	if err == nil {
		if err = d.writeAndSync(fd, dir, temp, nil, perm); err == nil {
			err = d.renameat2(dir, temp, dir, name, unix.RENAME_NOREPLACE)
		}
		if err != nil {
			d.close(fd)
		}
	}
	if err != nil {
		d.discard(dir, temp, unix.AT_REMOVEDIR)
		return -1, err
	}
	return fd, nil
}

// tempBytes is the number of random bytes in a temporary name.
const tempBytes = 8

func tempName() string {
	var b [tempBytes]byte
	rand.Read(b[:])
	return TempPrefix + hex.EncodeToString(b[:])
}
