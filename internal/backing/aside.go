package backing

import (
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
)

// ReplacedDir is the subdirectory of a partition that has the sides of damaged segments against which an
// operator has decided. It is visible through the mount, and stays until the operator or the broker removes it.
const ReplacedDir = "tierfs-replaced"

// MkdirAsOwner opens or creates a directory with the owner and permissions of its parent, so that
// Kafka can delete it with the replica.
func MkdirAsOwner(parent int, name string) (int, error) {
	var st unix.Stat_t
	if err := unix.Fstat(parent, &st); err != nil {
		return -1, linux.PathError("stat", "", err)
	}
	dir, err := durable.Mkdir(parent, name, st.Mode&0o777)
	if err != nil {
		return -1, err
	}

	// A directory with entries has its owner already, or is another user's that was renamed.
	names, err := linux.Names(dir)
	if err == nil && len(names) == 0 {
		err = linux.PathError("chown", name, unix.Fchown(dir, int(st.Uid), int(st.Gid)))
	}
	if err != nil {
		_ = unix.Close(dir)
		return -1, err
	}
	return dir, nil
}
