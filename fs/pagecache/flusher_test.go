package pagecache

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"unsafe"

	"go.uber.org/goleak"
	"golang.org/x/sys/unix"
)

func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == Command {
		if Serve(os.Stdin, os.Stdout) != nil {
			os.Exit(1)
		}
		return
	}
	goleak.VerifyTestMain(m)
}

func TestFlush(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "file"), []byte("dirty"), 0o600); err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(filepath.Join(dir, "file"))
	if err != nil {
		t.Fatal(err)
	}
	inode := info.Sys().(*syscall.Stat_t).Ino
	f := New(dir, os.Environ())
	defer f.Close()
	if err := f.Flush(t.Context(), "file", inode+1); err == nil || !strings.Contains(err.Error(), "is now inode") {
		t.Errorf("another file of that name: %v", err)
	}
	f.Pause()
	f.Resume()
	if err := f.Flush(t.Context(), "file", inode); err != nil {
		t.Errorf("after a pause: %v", err)
	}
}

// TestFlushWithoutOpenat2 runs under a seccomp filter like that of systemd's RestrictSUIDSGID=yes.
func TestFlushWithoutOpenat2(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "t-0", "file")
	var st unix.Stat_t
	if err := errors.Join(os.Mkdir(filepath.Dir(file), 0o700), os.WriteFile(file, nil, 0o600), unix.Stat(file, &st)); err != nil {
		t.Fatal(err)
	}

	runtime.LockOSThread() // the thread keeps the filter, and ends with the test
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the system call
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.SYS_OPENAT2, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO | uint32(unix.ENOSYS)},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		t.Fatal(err)
	}
	_, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, 0, uintptr(unsafe.Pointer(&program)))
	if _, err := unix.Openat2(unix.AT_FDCWD, file, &unix.OpenHow{}); errno != 0 || err != unix.ENOSYS {
		t.Fatalf("the filter does not apply: %v, %v", errno, err)
	}

	if err := (syncFile{Mountpoint: []byte(dir), Path: []byte("t-0/file"), Inode: st.Ino}).do(); err != nil {
		t.Error(err)
	}
}
