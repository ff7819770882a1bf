package ownership

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/mountinfo"
)

// instance has the parts of [Identity.Instance].
type instance struct {
	machine string // /etc/machine-id
	fsid    string // from statfs: derived from the UUID on ext4 and btrfs, the device number on XFS
	handle  string // file handle of .tierfs/volume, which includes the inode's generation
}

func (i instance) String() string { return i.machine + "/" + i.fsid + "/" + i.handle }

// parseInstance is the inverse of String. It returns the zero instance for malformed input.
func parseInstance(s string) instance {
	at := strings.LastIndexByte(s, '/')
	rest := s[:max(at, 0)]
	middle := strings.LastIndexByte(rest, '/')
	if middle < 0 {
		return instance{}
	}
	return instance{machine: rest[:middle], fsid: rest[middle+1:], handle: s[at+1:]}
}

// fingerprint identifies the host and the disk of this mount's backing directory.
type fingerprint struct {
	instance
	bucket.Fingerprint
	fsidIsDevice bool // the fsid is only the device number
	// duplicateUUIDs is set if another file system with the same UUID may be mounted on this host,
	// which the kernel normally refuses.
	duplicateUUIDs bool
	// mounted reports whether the device with the given number is mounted on this host.
	mounted func(device string) bool
}

// relation says how a backing directory relates to the one that made the last claim.
type relation int

const (
	// original is the same directory, and no other instance of it can be running.
	original relation = iota
	// elsewhere is the same inode of the same file system on another host or device. The disk has
	// moved, or it is a block-level copy and the original may be running.
	elsewhere
	// copied is another inode, or another file system.
	copied
)

// relationTo compares the fingerprint with that of a claim.
func (h *fingerprint) relationTo(owner bucket.Owner) relation {
	was := parseInstance(owner.Instance)
	if was.handle != h.handle || !h.sameDisk(was, owner.Disk) {
		return copied
	}
	moved := was.fsid != h.fsid
	if owner.Device != "" {
		moved = owner.Device != h.Device
	}
	switch {
	case was.machine != h.machine:
		return elsewhere
	case moved && h.duplicateUUIDs:
		return elsewhere
	case owner.Boot == h.Boot: // also if neither is known
		if moved && owner.Device != "" && !h.fsidIsDevice && h.mounted(owner.Device) {
			return elsewhere
		}
	case owner.Hardware != "" && h.Hardware != "" && owner.Hardware != h.Hardware:
		return elsewhere // hosts that were created from one image can have the same machine id
	}
	return original
}

// sameDisk reports whether the file system is that of a claim. If either UUID is unknown, the fsid
// decides. If the fsid is only a device number, which a reboot may change, the file handle alone
// decides: only a block-level copy has the same inode with the same random generation.
func (h *fingerprint) sameDisk(was instance, uuid string) bool {
	if uuid != "" && h.Disk != "" {
		return uuid == h.Disk
	}
	bothAreDevices := h.fsidIsDevice && strings.HasSuffix(was.fsid, "00000000")
	return was.fsid == h.fsid || bothAreDevices
}

// takeFingerprint inspects the host, and the disk with the given backing directory and .tierfs.
func takeFingerprint(root, stateDir int) (*fingerprint, error) {
	id, err := linux.HandleAt(stateDir, backing.VolumeFile)
	if err != nil {
		return nil, fmt.Errorf("file handle of %s/%s: %w", backing.StateDir, backing.VolumeFile, err)
	}
	var fsys unix.Statfs_t
	if err := unix.Fstatfs(root, &fsys); err != nil {
		return nil, fmt.Errorf("statfs the backing directory: %w", err)
	}
	var st unix.Stat_t
	if err := unix.Fstat(stateDir, &st); err != nil {
		return nil, fmt.Errorf("stat of %s: %w", backing.StateDir, err)
	}
	machine, err := os.ReadFile("/etc/machine-id")
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	h := &fingerprint{
		instance: instance{
			machine: strings.TrimSpace(string(machine)),
			fsid:    fmt.Sprintf("%08x%08x", uint32(fsys.Fsid.Val[0]), uint32(fsys.Fsid.Val[1])),
			handle:  id.String(),
		},
		Fingerprint: bucket.Fingerprint{
			Disk:   diskUUID(stateDir),
			Device: fmt.Sprintf("%d:%d", unix.Major(st.Dev), unix.Minor(st.Dev)),
			Boot:   firstLine("/proc/sys/kernel/random/boot_id"),
		},
		fsidIsDevice: fsys.Type == unix.XFS_SUPER_MAGIC,
		mounted:      mountedExt4,
	}
	if uuid := firstLine("/sys/class/dmi/id/product_uuid"); uuid != "" {
		h.Hardware = fmt.Sprintf("%x", sha256.Sum256([]byte(strings.ToLower(uuid))))[:16]
	}
	h.duplicateUUIDs = h.fsidIsDevice && mountedWithNoUUID(h.Device)
	return h, nil
}

// firstLine returns the first line of a small file, or "" if the file cannot be read.
func firstLine(path string) string {
	b, _ := os.ReadFile(path)
	line, _, _ := strings.Cut(string(b), "\n")
	return strings.TrimSpace(line)
}

// The ioctl(2) requests that return a file system's UUID.
const (
	fsGetUUID      = 0x80111500 // FS_IOC_GETFSUUID, from Linux 6.9: a length and 16 bytes
	xfsGeometry    = 0x80705864 // XFS_IOC_FSGEOMETRY_V1: 112 bytes
	xfsGeometryOff = 64         // offset of the UUID in the geometry
)

// diskUUID returns the UUID of an open directory's file system, or "" if it is unavailable.
func diskUUID(dir int) string {
	var uuid [17]byte
	if ioctl(dir, fsGetUUID, uuid[:]) && uuid[0] == 16 {
		return fmt.Sprintf("%x", uuid[1:])
	}
	var geometry [112]byte
	if ioctl(dir, xfsGeometry, geometry[:]) {
		return fmt.Sprintf("%x", geometry[xfsGeometryOff:xfsGeometryOff+16])
	}
	return ""
}

// ioctl fills out with the response to a request, and reports whether the request succeeded.
func ioctl(fd int, request uintptr, out []byte) bool {
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), request, uintptr(unsafe.Pointer(&out[0])))
	return errno == 0
}

// mountedExt4 reports whether a device is mounted as ext4 in any mount namespace of this host. The
// kernel lists such file systems by device name.
func mountedExt4(device string) bool {
	link, err := os.Readlink("/sys/dev/block/" + device)
	if err != nil {
		return false
	}
	_, err = os.Stat("/sys/fs/ext4/" + filepath.Base(link))
	return err == nil
}

// mountedWithNoUUID reports whether a device's XFS may have been mounted with the option nouuid.
// Without that option, the kernel refuses to mount a second file system with the same UUID.
func mountedWithNoUUID(device string) bool {
	mounts, err := mountinfo.Mounts()
	if err != nil {
		return true
	}
	for _, m := range mounts {
		if m.Device == device {
			return m.HasOption("nouuid")
		}
	}
	return false
}
