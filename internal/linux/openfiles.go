package linux

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// This file finds the process that has a file, a directory tree or a mount open. It scans /proc,
// never sends a request to a FUSE daemon, and ignores the calling process.

// inode identifies a file by its device and inode number, as statx reports them.
type inode struct {
	major, minor uint32
	number       uint64
}

// Process is a process that has a file open.
type Process struct {
	PID     int
	Command string
	Path    string // the open file, as the kernel names it for that process
}

func (u Process) String() string {
	return fmt.Sprintf("process %d (%s) has %s", u.PID, u.Command, u.Path)
}

// regularFiles collects the regular files below a directory, on its own file
// system.
func regularFiles(root string) (map[inode]bool, error) {
	files := make(map[inode]bool)
	err := filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil // deleted during the walk
		}
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		id, _, err := statx(path, unix.AT_SYMLINK_NOFOLLOW)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		files[id] = true
		return err
	})
	return files, err
}

// statx returns the inode and the type of a file from the kernel's cached attributes. It never
// waits for a FUSE daemon.
func statx(path string, flags int) (inode, uint16, error) {
	var st unix.Statx_t
	err := unix.Statx(unix.AT_FDCWD, path, flags|unix.AT_STATX_DONT_SYNC, unix.STATX_TYPE|unix.STATX_INO, &st)
	if err != nil {
		return inode{}, 0, &fs.PathError{Op: "statx", Path: path, Err: err}
	}
	return inode{st.Dev_major, st.Dev_minor, st.Ino}, st.Mode & unix.S_IFMT, nil
}

// procDir is the mount point of the process file system.
const procDir = "/proc"

// findProcess returns another process that has opened or mapped an inode for which wanted returns
// true. links lists the names below proc/PID to inspect. The second result is false if there is no
// such process.
func findProcess(proc string, links []string, wanted func(id inode, kind uint16) bool) (Process, bool, error) {
	processes, err := os.ReadDir(proc)
	if err != nil {
		return Process{}, false, fmt.Errorf("list processes: %w", err)
	}
	for _, p := range processes {
		pid, err := strconv.Atoi(p.Name())
		if err != nil || pid == os.Getpid() || lacksAddressSpace(filepath.Join(proc, p.Name())) {
			continue
		}
		switch path, ok, err := findLinks(proc, pid, links, wanted); {
		case err != nil:
			return Process{}, false, err
		case ok:
			return Process{pid, CommandOf(pid), path}, true, nil
		}
	}
	return Process{}, false, nil
}

// lacksAddressSpace reports whether the directory /proc/PID is that of a kernel thread or of a
// process that has exited. Neither has open files. It reads statm, because a read of stat, which has
// the flag for kernel threads, blocks while the process is stuck in execve.
func lacksAddressSpace(dir string) bool {
	statm, err := os.ReadFile(filepath.Join(dir, "statm"))
	return err == nil && strings.HasPrefix(string(statm), "0 ")
}

// An inspection fails after stalledChecks checks in a row without progress. Counting the checks
// leaves out the time in which this process did not run.
const (
	checkInterval = 100 * time.Millisecond
	stalledChecks = 50
)

// findLinks inspects the links of one process. That may take any time, because a process can have
// 100,000 descriptors and mappings. A single step blocks only if the process is stuck in the kernel,
// for example on a hung disk. findLinks then returns an error, and leaks its goroutine.
func findLinks(proc string, pid int, links []string, wanted func(id inode, kind uint16) bool) (path string, ok bool, err error) {
	var progress atomic.Bool
	found := make(chan string, 1)
	go func() {
		defer close(found)
		for link := range eachLink(filepath.Join(proc, strconv.Itoa(pid)), links) {
			progress.Store(true)
			if target, ok := matchLink(link, wanted); ok {
				found <- target
				return
			}
		}
	}()

	check := time.NewTicker(checkInterval)
	defer check.Stop()
	for stalled := 0; stalled < stalledChecks; stalled++ {
		select {
		case path, ok = <-found:
			return path, ok, nil
		case <-check.C:
		}
		if progress.Swap(false) {
			stalled = 0
		}
	}
	return "", false, fmt.Errorf("tierfs cannot list the open files of process %d (%s): /proc has not responded for %v; "+
		"check whether that process waits for a hung disk or mount, and try again", pid, CommandOf(pid), stalledChecks*checkInterval)
}

// eachLink yields the named links of the directory /proc/PID, and the entries of those names that are
// directories of links.
func eachLink(process string, names []string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for _, name := range names {
			if !yieldLinks(filepath.Join(process, name), yield) {
				return
			}
		}
	}
}

// yieldLinks yields one link, or all links in a directory, and returns false if yield does. It reads
// a directory in batches, so that a long listing shows progress.
func yieldLinks(path string, yield func(string) bool) bool {
	if !isProcDir(filepath.Base(path)) {
		return yield(path)
	}
	dir, err := os.Open(path)
	if err != nil { // a process that has exited has no open files
		return true
	}
	defer dir.Close()

	for {
		names, err := dir.Readdirnames(128)
		for _, name := range names {
			if !yield(filepath.Join(path, name)) {
				return false
			}
		}
		if err != nil {
			return true
		}
	}
}

// matchLink returns the target of a link in /proc/PID, if that is a wanted inode.
func matchLink(link string, wanted func(id inode, kind uint16) bool) (target string, ok bool) {
	target, err := os.Readlink(link)
	if err != nil || !strings.HasPrefix(target, "/") { // pipes and sockets
		return "", false
	}
	id, kind, err := statx(link, 0)
	return target, err == nil && wanted(id, kind)
}

// isProcDir reports whether a name below /proc/PID is a directory of links. It decides by the name
// alone, because cwd and root may lead into an unresponsive mount.
func isProcDir(name string) bool { return name == "fd" || name == "map_files" }

// CommandOf returns the name of a process, for messages.
func CommandOf(pid int) string { return cmp.Or(ThreadName(uint32(pid)), "unknown") }

// OpenersIn returns a process that has a regular file below a directory open or mapped. The
// directory may have millions of files, so it is walked only if some process has a file on the same
// disk open.
func OpenersIn(backingDir string) (Process, bool, error) {
	root, _, err := statx(backingDir, 0)
	if err != nil {
		return Process{}, false, err
	}
	_, some, err := findProcess(procDir, []string{"fd", "map_files"}, func(id inode, kind uint16) bool {
		return kind == unix.S_IFREG && id.major == root.major && id.minor == root.minor
	})
	if !some || err != nil {
		return Process{}, false, err
	}
	files, err := regularFiles(backingDir)
	if err != nil {
		return Process{}, false, fmt.Errorf("list the files of the backing directory: %w", err)
	}
	return findProcess(procDir, []string{"fd", "map_files"}, func(id inode, kind uint16) bool {
		return kind == unix.S_IFREG && files[id]
	})
}

// OpenersOnDevice returns a process that keeps a mount busy. The device has the format of
// /proc/self/mountinfo.
func OpenersOnDevice(device string) (Process, bool, error) {
	return findProcess(procDir, []string{"cwd", "root", "fd", "map_files", "exe"}, func(id inode, _ uint16) bool {
		return deviceName(id) == device
	})
}

// deviceName returns a device in the format of /proc/self/mountinfo.
func deviceName(id inode) string { return fmt.Sprintf("%d:%d", id.major, id.minor) }

// SameFile reports whether two paths exist and name the same inode.
func SameFile(a, b string) bool {
	x, _, errX := statx(a, 0)
	y, _, errY := statx(b, 0)
	return errX == nil && errY == nil && x == y
}

// OpenerOf returns a process that has a descriptor of a regular file. A missing file has no opener.
func OpenerOf(path string) (Process, bool, error) {
	file, _, err := statx(path, 0)
	if err != nil {
		return Process{}, false, nil
	}
	isFile := func(id inode, kind uint16) bool { return kind == unix.S_IFREG && id == file }
	return findProcess(procDir, []string{"fd"}, isFile)
}
