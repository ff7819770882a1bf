// Package serial serializes the steps of tests that affect the whole machine, across goroutines
// and across test processes. The locks are flock(2) locks on kernel objects, so they leave no file
// behind and end with their process.
//
// A new mount namespace starts with a copy of every mount. While a copy exists, tierfs refuses to
// unmount, and unmounting a disk neither flushes the disk nor frees its loop device. Tests
// therefore create namespaces with [Unshare] and unmount inside [Do] with [Unmount].
//
// Other machine-wide operations have no lock, because tests must not use them: sync(2) waits for
// every disk and mount that another test has stalled on purpose, and drop_caches empties the page
// cache under other tests. Use syncfs(2) and fadvise(2). Freeze only a disk of the test's own.
package serial

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"testing"

	"golang.org/x/sys/unix"
)

// Step is a kind of operation that must not overlap with certain others.
type Step int

const (
	// Unmount unmounts a tierfs mount or a disk. It excludes CopyMounts, but not another Unmount.
	Unmount Step = iota
	// CopyMounts keeps copies of other tests' mounts in a new mount namespace. It excludes Unmount
	// and CopyMounts, also those of the caller.
	CopyMounts
	// AttachLoop finds a free loop device and attaches a file to it. It excludes AttachLoop.
	AttachLoop
)

// mountNamespace is the same inode for all processes that see the same mounts.
const mountNamespace = "/proc/self/ns/mnt"

// Do calls f while no conflicting step runs.
func Do(step Step, f func() error) error {
	unlock, err := lock(step)
	if err != nil {
		return err
	}
	defer unlock()
	return f()
}

// Lock is Do for the rest of a test.
func Lock(t testing.TB, step Step) {
	t.Helper()
	unlock, err := lock(step)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(unlock)
}

func lock(step Step) (unlock func(), err error) {
	path := mountNamespace
	how := unix.LOCK_EX
	switch step {
	case Unmount:
		how = unix.LOCK_SH
	case AttachLoop:
		path = "/dev/loop-control"
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	fd := int(f.Fd())
	for err = unix.EINTR; err == unix.EINTR; {
		err = unix.Flock(fd, how)
	}
	if err != nil {
		f.Close()
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}
	return func() {
		_ = unix.Flock(fd, unix.LOCK_UN) // a forked child shares the lock until it calls execve
		f.Close()
	}, nil
}

// dropCopies runs in the new namespace, with the CopyMounts lock on descriptor 9 and the mount to
// keep in $0. It recognizes the disks of tests by the names that t.TempDir gives to directories.
// The options of umount keep it from accessing a mount, which may be stalled.
const dropCopies = `
mounts=$(cat /proc/self/mountinfo)
printf '%s\n' "$mounts" | while read -r _ _ _ _ point rest; do
	case "$point $rest" in
	"$0 "*) ;;
	*" - fuse.tierfs"* | */Test*" - "*" /dev/loop"*)
		umount --lazy --no-canonicalize --internal-only "$(printf %b "$point")" 2>/dev/null ;;
	esac
done
flock --unlock 9 && exec "$@" 9<&-`

// Unshare is [exec.CommandContext] for a program that runs, with the command's process ID, in a
// private mount namespace. The namespace has none of the tierfs mounts and disks of tests, except
// for the mount at keep ("" for none). Its creation is a CopyMounts step.
func Unshare(ctx context.Context, keep string, program ...string) *exec.Cmd {
	const enter = `exec 9<` + mountNamespace + ` && flock 9 && exec unshare --mount --propagation private "$@"`
	args := append([]string{"-c", enter, "sh", "sh", "-c", dropCopies, keep}, program...)
	return exec.CommandContext(ctx, "/bin/sh", args...)
}
