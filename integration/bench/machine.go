package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
)

// describe is one paragraph on where and when the numbers were taken.
func describe(ctx context.Context) (string, error) {
	var info unix.Sysinfo_t
	if err := unix.Sysinfo(&info); err != nil {
		return "", err
	}
	var disk unix.Statfs_t
	if err := unix.Statfs(os.TempDir(), &disk); err != nil {
		return "", err
	}
	cpus, err := os.ReadFile("/proc/cpuinfo")
	if err != nil {
		return "", err
	}
	model := "unknown CPU"
	for line := range strings.Lines(string(cpus)) {
		if key, value, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(key) == "model name" {
			model = strings.TrimSpace(value)
			break
		}
	}
	commit, err := exec.CommandContext(ctx, "git", "describe", "--always", "--dirty").Output()
	if err != nil {
		commit = []byte("unknown") // a source tree that is no Git clone
	}
	return fmt.Sprintf("Measured on %s: %d cores (%s), %d GiB of memory, Linux %s, %s, %s, commit %s.",
		time.Now().UTC().Format("2006-01-02"), runtime.NumCPU(), model, info.Totalram*uint64(info.Unit)>>30,
		linux.KernelRelease(), fsName(int64(disk.Type)), runtime.Version(), strings.TrimSpace(string(commit))), nil
}

func fsName(magic int64) string {
	switch magic {
	case unix.EXT4_SUPER_MAGIC:
		return "ext4"
	case unix.XFS_SUPER_MAGIC:
		return "XFS"
	case unix.BTRFS_SUPER_MAGIC:
		return "btrfs"
	case unix.TMPFS_MAGIC:
		return "tmpfs"
	}
	return fmt.Sprintf("file system %#x", magic)
}

// stolenTime returns for how long the cores of a virtual machine have waited for its host, or 0.
func stolenTime() time.Duration {
	stat, _ := os.ReadFile("/proc/stat")
	var other string
	var ticks time.Duration
	_, _ = fmt.Sscan(string(stat), &other, &other, &other, &other, &other, &other, &other, &other, &ticks)
	return ticks * 10 * time.Millisecond
}
