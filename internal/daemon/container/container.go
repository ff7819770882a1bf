// Package container has what tierfs needs to run in a container next to the broker's container.
//
// Two environment variables with the same value, such as the pod's UID, connect the containers:
// [PodVariable] in those of tierfs, and [BrokerVariable] in the broker's. The package signals only
// processes that have one of them with that value, so it is safe in the host's PID namespace too.
package container

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux/mountinfo"
)

// The variables that mark the processes of a pod.
const (
	PodVariable    = "TIERFS_POD"
	BrokerVariable = "TIERFS_BROKER"
)

// Pod is the value of [PodVariable].
type Pod string

// PodOf returns the pod that an environment names.
func PodOf(environ []string) (Pod, error) {
	for _, entry := range environ {
		if value, ok := strings.CutPrefix(entry, PodVariable+"="); ok && value != "" {
			return Pod(value), nil
		}
	}
	return "", fmt.Errorf("%s is not set; set it to a unique value such as the pod's UID, and set %s "+
		"to the same value in the broker's container", PodVariable, BrokerVariable)
}

// Check returns an error if a mount on dir would not work for a broker in another container.
func Check(dir string) error {
	if os.Getpid() == 1 {
		return errors.New("tierfs cannot see the broker's processes; set shareProcessNamespace: true in the pod, or pid: host in Docker")
	}
	mounts, err := mountinfo.Mounts()
	if err != nil {
		return err
	}
	switch volume := volumeOf(mounts, dir); {
	case volume.Point == dir:
		return fmt.Errorf("%s is a volume's mount point or a subPath, so the broker would miss the mount; mount the whole "+
			"volume without subPath in both containers, and use a subdirectory of it as the log directory", dir)
	case !volume.Shared():
		return fmt.Errorf("%s: a mount here would not reach the broker's container; put the directory on a volume with "+
			"mountPropagation: Bidirectional, or rshared in Docker", dir)
	}
	return nil
}

// volumeOf returns the innermost mount that contains dir and is not a tierfs mount.
func volumeOf(mounts []mountinfo.Mount, dir string) (volume mountinfo.Mount) {
	for _, m := range mounts {
		contains := strings.HasPrefix(dir+"/", strings.TrimSuffix(m.Point, "/")+"/")
		if contains && m.Type != mountinfo.FSType && len(m.Point) >= len(volume.Point) {
			volume = m
		}
	}
	return volume
}

// MakeDir creates a missing directory with the owner and mode of its parent. A broker that could
// have created the directory can therefore write to it, whatever its user is.
func MakeDir(dir string) error {
	dir = filepath.Clean(dir)
	if _, err := os.Lstat(dir); !errors.Is(err, fs.ErrNotExist) {
		return nil // the caller finds any other problem, such as a dead mount
	}
	parent := filepath.Dir(dir)
	if err := MakeDir(parent); err != nil {
		return err
	}
	var st unix.Stat_t
	if err := unix.Stat(parent, &st); err != nil {
		return &fs.PathError{Op: "stat", Path: parent, Err: err}
	}
	// The rename keeps a crash from leaving a directory that belongs to root.
	temporary := filepath.Join(parent, "."+filepath.Base(dir)+".tierfs-new")
	if err := os.MkdirAll(temporary, 0o700); err != nil {
		return err
	}
	err := errors.Join(unix.Chown(temporary, int(st.Uid), int(st.Gid)), unix.Chmod(temporary, st.Mode&0o7777))
	if err == nil {
		err = unix.Renameat2(unix.AT_FDCWD, temporary, unix.AT_FDCWD, dir, unix.RENAME_NOREPLACE)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("create %s: %w", dir, err), os.Remove(temporary))
	}
	return nil
}
