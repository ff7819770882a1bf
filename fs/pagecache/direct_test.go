//go:build system

package pagecache

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/testutil/disktest"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A shell is another process, which opens and closes files on request.
type shell struct {
	t   *testing.T
	pid int
	// run returns once the shell has executed a command.
	run func(command string)
}

func startShell(t *testing.T) *shell {
	cmd := exec.Command("sh")
	cmd.Stderr = os.Stderr
	input, err := cmd.StdinPipe()
	check(t, err)
	output, err := cmd.StdoutPipe()
	check(t, err)
	check(t, cmd.Start())
	t.Cleanup(func() {
		check(t, input.Close())
		check(t, cmd.Wait())
	})

	return &shell{t: t, pid: cmd.Process.Pid, run: func(command string) {
		t.Helper()
		_, err := input.Write([]byte(command + "; echo\n"))
		check(t, err)
		_, err = output.Read(make([]byte, 1))
		check(t, err)
	}}
}

// open opens a file with a redirection such as "3<>".
func (s *shell) open(redirection, path string) {
	s.t.Helper()
	s.run("exec " + redirection + "'" + path + "'")
}

// flags returns the status flags of a descriptor.
func (s *shell) flags(fd int) int64 {
	s.t.Helper()
	info, err := os.ReadFile("/proc/" + strconv.Itoa(s.pid) + "/fdinfo/" + strconv.Itoa(fd))
	check(s.t, err)
	words := strings.Fields(string(info))
	flags, err := strconv.ParseInt(words[slices.Index(words, "flags:")+1], 8, 64)
	check(s.t, err)
	return flags
}

// wantDirect fails the test unless exactly the given ones of the descriptors 3 to 9 have O_DIRECT.
func (s *shell) wantDirect(want ...int) {
	s.t.Helper()
	var got []int
	for fd := 3; fd <= 9; fd++ {
		_, err := os.Lstat("/proc/" + strconv.Itoa(s.pid) + "/fd/" + strconv.Itoa(fd))
		if err == nil && s.flags(fd)&unix.O_DIRECT != 0 {
			got = append(got, fd)
		}
	}
	if !slices.Equal(got, want) {
		s.t.Errorf("the descriptors %v have O_DIRECT, want %v", got, want)
	}
}

// setDirect switches the shell's descriptors, and returns the missing inodes in order.
func (s *shell) setDirect(f *Flusher, direct map[uint64]bool) []uint64 {
	s.t.Helper()
	missing, err := f.SetDirect(s.t.Context(), s.pid, direct)
	check(s.t, err)
	slices.Sort(missing)
	return missing
}

// mustSetDirect is setDirect for files that the shell has open for writing.
func (s *shell) mustSetDirect(f *Flusher, direct map[uint64]bool) {
	s.t.Helper()
	if missing := s.setDirect(f, direct); len(missing) > 0 {
		s.t.Errorf("the inodes %v are missing", missing)
	}
}

// newDisk returns a new file system that supports O_DIRECT, and a flusher that takes it for the mount.
func newDisk(t *testing.T) (dir string, f *Flusher) {
	dir = disktest.Mount(t, disktest.Ext4, disktest.Smallest, "")
	f = New(dir, os.Environ())
	t.Cleanup(func() { check(t, f.Close()) })
	return dir, f
}

func createFile(t *testing.T, dir, name string) (path string, inode uint64) {
	t.Helper()
	path = filepath.Join(dir, name)
	check(t, os.WriteFile(path, nil, 0o600))
	var st unix.Stat_t
	check(t, unix.Stat(path, &st))
	return path, st.Ino
}

func TestSetDirect(t *testing.T) {
	dir, f := newDisk(t)
	a, inodeA := createFile(t, dir, "a")
	b, inodeB := createFile(t, dir, "b")
	s := startShell(t)
	s.open("3<>", a)
	s.open("4>>", a)
	s.open("5<", a)
	s.open("6<>", b)
	appending := s.flags(4)

	for range 2 { // a repeated request changes nothing
		s.mustSetDirect(f, map[uint64]bool{inodeA: true})
		s.wantDirect(3, 4)
	}
	if got := s.flags(4); got != appending|unix.O_DIRECT {
		t.Errorf("the flags have changed from %#o to %#o", appending, got)
	}

	s.mustSetDirect(f, map[uint64]bool{inodeA: false, inodeB: true})
	s.wantDirect(6)
	if got := s.flags(4); got != appending {
		t.Errorf("the flags have changed from %#o to %#o", appending, got)
	}
}

// A broker with two log directories has the same inode numbers on both.
func TestSetDirectIgnoresOtherDevices(t *testing.T) {
	dir, f := newDisk(t)
	otherDir, _ := newDisk(t)
	own, inode := createFile(t, dir, "a")
	other, otherInode := createFile(t, otherDir, "a")
	if inode != otherInode {
		t.Fatalf("the first files of two new disks have the inodes %d and %d", inode, otherInode)
	}
	s := startShell(t)

	s.open("3<>", other)
	if missing := s.setDirect(f, map[uint64]bool{inode: true}); !slices.Equal(missing, []uint64{inode}) {
		t.Errorf("the inodes %v are missing", missing)
	}
	s.wantDirect()

	s.open("4<>", own)
	s.mustSetDirect(f, map[uint64]bool{inode: true})
	s.wantDirect(4)
}

// The helper keeps its list of descriptors from one request to the next.
func TestSetDirectAfterItsListing(t *testing.T) {
	dir, f := newDisk(t)
	a, inodeA := createFile(t, dir, "a")
	b, inodeB := createFile(t, dir, "b")
	s := startShell(t)
	s.open("3<>", a)
	s.mustSetDirect(f, map[uint64]bool{inodeA: false})

	s.open("4<>", b)
	s.mustSetDirect(f, map[uint64]bool{inodeB: true})
	s.wantDirect(4)

	// The file moves to another number, and its old number refers to another file.
	s.open("3<>", b)
	s.open("5<>", a)
	s.mustSetDirect(f, map[uint64]bool{inodeA: true})
	s.wantDirect(4, 5)

	// The file gets a second descriptor.
	s.open("6<>", a)
	s.mustSetDirect(f, map[uint64]bool{inodeA: true})
	s.wantDirect(4, 5, 6)

	// The broker restarts.
	next := startShell(t)
	next.open("7<>", a)
	next.mustSetDirect(f, map[uint64]bool{inodeA: true})
	next.wantDirect(7)
}

func TestSetDirectReportsMissingFiles(t *testing.T) {
	dir, f := newDisk(t)
	written, writtenInode := createFile(t, dir, "written")
	read, readInode := createFile(t, dir, "read")
	closed, closedInode := createFile(t, dir, "closed")
	_, unopenedInode := createFile(t, dir, "unopened")
	s := startShell(t)
	s.open("3<>", written)
	s.open("4<", read)
	s.open("5<>", closed)
	s.mustSetDirect(f, map[uint64]bool{closedInode: false})
	s.run("exec 5<&-")

	got := s.setDirect(f, map[uint64]bool{writtenInode: true, readInode: true, closedInode: true, unopenedInode: true})
	want := []uint64{readInode, closedInode, unopenedInode}
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("the inodes %v are missing, want %v", got, want)
	}
	s.wantDirect(3)
}
