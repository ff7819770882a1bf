package fusedev

import (
	"encoding/binary"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
)

// Notification codes. A notification is an unsolicited message to the kernel, which carries its
// code in the header's error field.
const (
	notifyInvalInode = 2
	notifyIncEpoch   = 8
	notifyPrune      = 9
)

// notification returns the header of a notification whose body has size bytes.
func notification(code uint32, size int) []byte {
	m := make([]byte, 0, OutHeaderBytes+size)
	m = binary.NativeEndian.AppendUint32(m, uint32(OutHeaderBytes+size))
	m = binary.NativeEndian.AppendUint32(m, code)
	return binary.NativeEndian.AppendUint64(m, 0)
}

// invalInode encodes a notification that invalidates an inode's cached data. A negative off
// invalidates only the attributes.
func invalInode(node uint64, off, length int64) []byte {
	m := notification(notifyInvalInode, 24)
	m = binary.NativeEndian.AppendUint64(m, node)
	m = binary.NativeEndian.AppendUint64(m, uint64(off))
	return binary.NativeEndian.AppendUint64(m, uint64(length))
}

func incEpoch() []byte { return notification(notifyIncEpoch, 0) }

// prune encodes a notification that asks the kernel to drop inodes that are not in use. Its body
// consists of the number of inodes (u32), 12 zero bytes, and the inode numbers.
func prune(nodes []uint64) []byte {
	m := notification(notifyPrune, 16+8*len(nodes))
	m = binary.NativeEndian.AppendUint32(m, uint32(len(nodes)))
	m = append(m, make([]byte, 12)...)
	for _, node := range nodes {
		m = binary.NativeEndian.AppendUint64(m, node)
	}
	return m
}

// notify writes a notification. tierfs must never send a notification that needs a lock that the
// kernel holds while a request waits for its reply. A daemon that was killed while it waited for
// such a lock could not exit until the next daemon replied, and the next daemon starts only after
// this one has exited.
func (d *Device) notify(notification []byte) fuse.Status {
	if d.silent.Load() {
		return fuse.ENODEV
	}
	err := linux.Retry(func() error {
		_, err := unix.Write(d.fd, notification)
		return err
	})
	return fuse.ToStatus(err)
}

// InodeNotify invalidates the cached attributes of an inode. If off >= 0, it also invalidates the
// pages from that offset. ENOENT means that the kernel does not know the inode.
func (d *Device) InodeNotify(node uint64, off, length int64) fuse.Status {
	return d.notify(invalInode(node, off, length))
}

// EpochNotify makes the kernel look up every name again on its next use. The notifications for a
// single name cannot be used, because they wait for the directory's lock. EINVAL means that the
// kernel is older than Linux 6.16 and keeps its cached names.
func (d *Device) EpochNotify() fuse.Status { return d.notify(incEpoch()) }

// PruneNotify makes the kernel drop and forget the given inodes, except for inodes that are in use.
// EINVAL means that the kernel is older than Linux 6.18.
func (d *Device) PruneNotify(nodes []uint64) fuse.Status { return d.notify(prune(nodes)) }
