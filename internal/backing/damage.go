package backing

import (
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
)

// DamageAttribute names the extended attribute of N.uploaded that has a [Damage]. Versions that do
// not know the attribute ignore it.
const DamageAttribute = "trusted.tierfs.damage"

// Damage says why a local segment may differ from the object that its marker names.
type Damage string

// The values of [DamageAttribute].
const (
	NoDamage Damage = ""
	// Altered means that a program has changed or replaced the segment.
	Altered Damage = "altered"
	// Corrupt means that a mount has found the segment changed, and has seen no write to it.
	Corrupt Damage = "corrupt"
	// KeepLocal means that an operator has given up the object. The next mount deletes it.
	KeepLocal Damage = "keep-local"
	// Reactivated means that the segment has been the last of its log since its upload, and has not been
	// flushed since it was sealed again.
	Reactivated Damage = "reactivated"
	// HandedBack means that the segment has changed while a broker could run without tierfs.
	HandedBack Damage = "handed-back"
	// Removed means that the segment has lost its name, and not by the broker.
	Removed Damage = "removed"
	// RemovedAndSkipped means in addition that a broker has loaded the log without the segment.
	RemovedAndSkipped Damage = "removed-skipped"
)

// IsRemoval reports whether the segment has lost its name. Another file may have the name now.
func (d Damage) IsRemoval() bool { return d == Removed || d == RemovedAndSkipped }

// ReadDamage returns what is recorded about the segment with a visible name. An unreadable attribute
// counts as missing.
func ReadDamage(dir int, name string) Damage {
	fd, err := linux.Open(dir, UploadedName(name), unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return NoDamage
	}
	defer unix.Close(fd)

	var value [32]byte
	n, err := unix.Fgetxattr(fd, DamageAttribute, value[:])
	if err != nil {
		return NoDamage
	}
	return Damage(value[:n])
}

// WriteDamage durably records a [Damage] for the segment with a visible name. [NoDamage] removes the
// attribute.
func WriteDamage(dir int, name string, damage Damage) error {
	fd, err := linux.Open(dir, UploadedName(name), unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)

	if damage == NoDamage {
		err = unix.Fremovexattr(fd, DamageAttribute)
	} else {
		err = unix.Fsetxattr(fd, DamageAttribute, []byte(damage), 0)
	}
	switch err {
	case nil:
		return durable.SyncFile(fd)
	case unix.ENODATA:
		return nil
	}
	return linux.PathError("setxattr", UploadedName(name), err)
}

// KeptAttribute names the extended attribute of a segment whose content an operator has accepted. It
// has the file's size at that time, in decimal. Unlike [KeepLocal], it outlasts the marker.
const KeptAttribute = "trusted.tierfs.kept"

// GiveUpObject durably records that an operator prefers the local segment with a visible name to its
// object, and to every other copy in the store.
func GiveUpObject(dir int, name string) error {
	fd, err := linux.Open(dir, name, unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)

	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return linux.PathError("stat", name, err)
	}
	if err := WriteDamage(dir, name, KeepLocal); err != nil { // fails for a segment without an object
		return err
	}
	if err := unix.Fsetxattr(fd, KeptAttribute, strconv.AppendInt(nil, st.Size, 10), 0); err != nil {
		return linux.PathError("setxattr", name, err)
	}
	return durable.SyncFile(fd)
}

// IsKept reports whether [GiveUpObject] was called for an open segment while it had a size.
func IsKept(fd int, size int64) bool {
	var value [20]byte
	n, err := unix.Fgetxattr(fd, KeptAttribute, value[:])
	return err == nil && string(value[:n]) == strconv.FormatInt(size, 10)
}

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

// IsNewerThanMarker reports whether a segment with the attributes st was modified after its N.uploaded was
// written. The mount and `tierfs check` then compare the two.
func IsNewerThanMarker(dir int, name string, st *unix.Stat_t) (bool, error) {
	var uploaded unix.Stat_t
	if err := linux.Stat(dir, UploadedName(name), &uploaded); err != nil {
		return false, err
	}
	return st.Mtim.Nano() > uploaded.Mtim.Nano(), nil
}
