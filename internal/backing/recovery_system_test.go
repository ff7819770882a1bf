//go:build system

package backing

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

// If restoring the checkpoint is interrupted, the file keeps the broker as its owner, and the next
// mount completes the operation.
func TestRecoveryPointsKeepOwner(t *testing.T) {
	w := newTree(t)
	path := filepath.Join(w.path, recoveryPoints)
	want := func(content string) {
		t.Helper()
		var st unix.Stat_t
		w.do(unix.Stat(path, &st))
		got, err := os.ReadFile(path)
		if err != nil || string(got) != content || st.Uid != 1001 || st.Gid != 1002 || st.Mode&0o7777 != 0o640 {
			t.Errorf("%q, %v, owner %d:%d, mode %o; want %q", got, err, st.Uid, st.Gid, st.Mode, content)
		}
	}
	putBack := func() error {
		_, err := RestoreRecoveryPoints(w.root)
		return err
	}
	w.do(Guard(w.root, "tierfs"))
	w.write(recoveryPoints, savedPoints)
	w.do(SaveRecoveryPoints(w.root))
	w.write(recoveryPoints, noRecoveryPoints)
	w.do(os.Chown(path, 1001, 1002))
	w.do(os.Chmod(path, 0o640))

	if err := withoutChown(putBack); !errors.Is(err, unix.EPERM) {
		t.Fatalf("got %v, want EPERM", err)
	}
	want(noRecoveryPoints)
	w.do(putBack())
	want(savedPoints)
}

// withoutChown runs f on a thread that lacks CAP_CHOWN.
func withoutChown(f func() error) error {
	result := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so that nothing else runs on this thread
		header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
		var caps [2]unix.CapUserData
		err := unix.Capget(&header, &caps[0])
		if err == nil {
			caps[0].Effective &^= 1 << unix.CAP_CHOWN
			err = unix.Capset(&header, &caps[0])
		}
		if err == nil {
			err = f()
		}
		result <- err
	}()
	return <-result
}

// A copy in a guard of the broker's user is restored only if that user could read it.
func TestRecoveryPointsInTheBrokersGuard(t *testing.T) {
	for _, isOwnCopy := range []bool{true, false} {
		w := newTree(t)
		w.do(Guard(w.root, "tierfs"))
		w.write(recoveryPoints, savedPoints)
		w.do(SaveRecoveryPoints(w.root))
		guard, err := findGuard(w.root)
		w.do(err)
		copies := filepath.Join(w.path, guard, guardCopy)
		w.do(os.Chown(copies, 1001, 1002))
		if !isOwnCopy {
			w.do(os.Chmod(filepath.Join(copies, recoveryPoints), 0o600))
		}

		w.write(recoveryPoints, noRecoveryPoints)
		if restored, err := RestoreRecoveryPoints(w.root); restored != isOwnCopy || err != nil {
			t.Errorf("a copy by tierfs: %v; got %v, %v", isOwnCopy, restored, err)
		}
	}
}
