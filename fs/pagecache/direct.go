package pagecache

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// SetDirect sets or clears O_DIRECT on the descriptors with which process pid has files of the mount open
// for writing. direct has the wanted state for each inode number. SetDirect returns the inodes for which
// it has found no such descriptor.
func (f *Flusher) SetDirect(ctx context.Context, pid int, direct map[uint64]bool) (missing []uint64, _ error) {
	result, err := f.run(ctx, request{Direct: &setDirect{Mountpoint: []byte(f.mountpoint), PID: pid, Inodes: direct}})
	if err != nil {
		return nil, fmt.Errorf("set O_DIRECT on its descriptors: %w", err)
	}
	return result.Missing, nil
}

type setDirect struct {
	Mountpoint []byte          `json:"mountpoint"`
	PID        int             `json:"pid"`
	Inodes     map[uint64]bool `json:"inodes"`
}

// fileID identifies a file. The mounts of two disks can have the same inode numbers.
type fileID struct {
	major, minor uint32
	inode        uint64
}

// identify returns the id of a file without a request to its file system.
func identify(dir int, path string) (fileID, error) {
	var st unix.Statx_t
	err := unix.Statx(dir, path, unix.AT_STATX_DONT_SYNC|unix.AT_EMPTY_PATH, unix.STATX_INO, &st)
	return fileID{st.Dev_major, st.Dev_minor, st.Ino}, os.NewSyscallError("statx", err)
}

// descriptors remembers the descriptor numbers of the last process. A broker can have 150,000 descriptors,
// which take a second to list. It opens a segment long before the eviction, so a list lasts for many.
type descriptors struct {
	pid    int
	byFile map[fileID][]int
}

// list reads all descriptors of a process that refer to files of the mount.
func (d *descriptors) list(pid int, mount fileID) error {
	dir, err := os.Open(fmt.Sprintf("/proc/%d/fd", pid))
	if err != nil {
		return err
	}
	defer dir.Close()
	names, err := dir.Readdirnames(-1)
	if err != nil {
		return err
	}

	*d = descriptors{pid: pid, byFile: map[fileID][]int{}}
	for _, name := range names {
		id, err := identify(int(dir.Fd()), name)
		if err != nil || id.major != mount.major || id.minor != mount.minor {
			continue
		}
		fd, _ := strconv.Atoi(name)
		d.byFile[id] = append(d.byFile[id], fd)
	}
	return nil
}

// apply carries out a request. It lists the descriptors again if the known ones do not explain the request.
func (d *descriptors) apply(r setDirect) (missing []uint64, err error) {
	mount, err := identify(unix.AT_FDCWD, string(r.Mountpoint))
	if err != nil {
		return nil, err
	}
	process, err := unix.PidfdOpen(r.PID, 0)
	if err != nil {
		return nil, os.NewSyscallError("pidfd_open", err)
	}
	defer unix.Close(process)

	isFresh := false
	for inode, direct := range r.Inodes {
		id := fileID{mount.major, mount.minor, inode}
		found, changed, err := d.set(process, r.PID, id, direct)
		mayHaveOthers := !found || (direct && !changed)
		if err == nil && mayHaveOthers && !isFresh {
			isFresh = true
			if err := d.list(r.PID, mount); err != nil {
				return nil, err
			}
			found, _, err = d.set(process, r.PID, id, direct)
		}

		if err != nil {
			return nil, err
		}
		if !found {
			missing = append(missing, inode)
		}
	}
	return missing, nil
}

// set switches the known descriptors of a file, and reports whether there is any, and whether one needed that.
func (d *descriptors) set(process, pid int, id fileID, direct bool) (found, changed bool, _ error) {
	if d.pid != pid {
		return false, false, nil
	}
	for _, fd := range d.byFile[id] {
		// The flags come from /proc, because closing a duplicate costs the daemon a request.
		flags, isOpen := flagsOf(pid, fd, id)
		if !isOpen || flags&unix.O_ACCMODE == unix.O_RDONLY {
			continue
		}

		found = true
		if isDirect := flags&unix.O_DIRECT != 0; isDirect == direct {
			continue
		}
		if err := toggleDirect(process, fd, id, flags); err != nil {
			return false, false, err
		}
		changed = true
	}
	return found, changed, nil
}

// flagsOf returns the flags of a descriptor, unless that no longer refers to the file.
func flagsOf(pid, fd int, id fileID) (flags int, isOpen bool) {
	current, err := identify(unix.AT_FDCWD, fmt.Sprintf("/proc/%d/fd/%d", pid, fd))
	if err != nil || current != id {
		return 0, false
	}
	info, _ := os.ReadFile(fmt.Sprintf("/proc/%d/fdinfo/%d", pid, fd))
	words := strings.Fields(string(info))
	i := slices.Index(words, "flags:")
	if i < 0 {
		return 0, false
	}
	parsed, err := strconv.ParseInt(words[i+1], 8, 0)
	return int(parsed), err == nil
}

// toggleDirect changes the flag through a duplicate, which shares its flags with the original.
func toggleDirect(process, original int, id fileID, flags int) error {
	fd, err := unix.PidfdGetfd(process, original, 0)
	if errors.Is(err, unix.EBADF) {
		return nil // the broker has closed the file
	}
	if err != nil {
		return os.NewSyscallError("pidfd_getfd", err)
	}
	defer unix.Close(fd)

	if current, err := identify(fd, ""); err != nil || current != id { // the broker has reused the number
		return err
	}
	_, err = unix.FcntlInt(uintptr(fd), unix.F_SETFL, flags^unix.O_DIRECT)
	return os.NewSyscallError("fcntl", err)
}
