package tier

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

	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/source"
)

// instance is what [Identity.Instance] says.
type instance struct {
	machine string // /etc/machine-id
	fsid    string // by statfs: from the UUID on ext4 and btrfs, the device's number on XFS
	handle  string // of .tierfs/volume, with the generation of its inode
}

func (i instance) String() string { return i.machine + "/" + i.fsid + "/" + i.handle }

// parseInstance reads what String wrote; what is none has no handle.
func parseInstance(s string) instance {
	at := strings.LastIndexByte(s, '/')
	rest := s[:max(at, 0)]
	middle := strings.LastIndexByte(rest, '/')
	if middle < 0 {
		return instance{}
	}
	return instance{machine: rest[:middle], fsid: rest[middle+1:], handle: s[at+1:]}
}

// here is the place of this mount's source.
type here struct {
	instance
	source.Place
	// numbered: the fsid is the device's number.
	numbered bool
	// twins: another file system with the same UUID may be mounted on this machine,
	// which the kernel else refuses.
	twins bool
	// mounted reports whether a disk of that number is mounted on this machine.
	mounted func(device string) bool
}

// kin is what a source is to the one that claimed its volume last.
type kin int

const (
	// sameSource: it is the same one, and no other can be alive.
	sameSource kin = iota
	// elsewhere: the same bytes on the same file system, on another machine or device. It
	// has moved, or it is a clone, and the original lives.
	elsewhere
	// copied: other files, or another file system.
	copied
)

// kinOf compares this place with that of the last claim.
func (h *here) kinOf(have source.Owner) kin {
	was := parseInstance(have.Instance)
	if was.handle != h.handle || !h.sameDisk(was, have.Disk) {
		return copied
	}
	moved := was.fsid != h.fsid
	if have.Device != "" {
		moved = have.Device != h.Device
	}
	switch {
	case was.machine != h.machine:
		return elsewhere
	case moved && h.twins:
		return elsewhere
	case have.Boot == h.Boot: // or neither is known
		if moved && have.Device != "" && !h.numbered && h.mounted(have.Device) {
			return elsewhere
		}
	case have.Hardware != "" && h.Hardware != "" && have.Hardware != h.Hardware:
		return elsewhere // a machine's id goes with the image that it was made from
	}
	return sameSource
}

// sameDisk reports whether the file system is that of the last claim. One that was
// claimed before claims had its UUID is told by its fsid, and where that is only a
// number that a boot may change, by the handle alone: no other file system has the same
// inode of the same random generation, unless it is a clone.
func (h *here) sameDisk(was instance, disk string) bool {
	if disk != "" && h.Disk != "" {
		return disk == h.Disk
	}
	return was.fsid == h.fsid || h.numbered && strings.HasSuffix(was.fsid, "00000000")
}

// whereabouts finds out where the source is.
func (v *Volume) whereabouts() (*here, error) {
	id, err := handle.At(v.dirs.base, source.VolumeFile)
	if err != nil {
		return nil, fmt.Errorf("file handle of %s/%s: %w", source.StateDir, source.VolumeFile, err)
	}
	var fsys unix.Statfs_t
	if err := unix.Fstatfs(v.root, &fsys); err != nil {
		return nil, fmt.Errorf("statfs the backing directory: %w", err)
	}
	var st unix.Stat_t
	if err := unix.Fstat(v.dirs.base, &st); err != nil {
		return nil, fmt.Errorf("stat of %s: %w", source.StateDir, err)
	}
	machine, err := os.ReadFile("/etc/machine-id")
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	h := &here{
		instance: instance{
			machine: strings.TrimSpace(string(machine)),
			fsid:    fmt.Sprintf("%08x%08x", uint32(fsys.Fsid.Val[0]), uint32(fsys.Fsid.Val[1])),
			handle:  id.String(),
		},
		Place: source.Place{
			Disk:   diskUUID(v.dirs.base),
			Device: fmt.Sprintf("%d:%d", unix.Major(st.Dev), unix.Minor(st.Dev)),
			Boot:   firstLine("/proc/sys/kernel/random/boot_id"),
		},
		numbered: fsys.Type == unix.XFS_SUPER_MAGIC,
		mounted:  mountedExt4,
	}
	if uuid := firstLine("/sys/class/dmi/id/product_uuid"); uuid != "" {
		h.Hardware = fmt.Sprintf("%x", sha256.Sum256([]byte(strings.ToLower(uuid))))[:16]
	}
	h.twins = h.numbered && mayHaveTwins(h.Device)
	return h, nil
}

// firstLine is that of a small file; "" if it cannot be read.
func firstLine(path string) string {
	b, _ := os.ReadFile(path)
	line, _, _ := strings.Cut(string(b), "\n")
	return strings.TrimSpace(line)
}

// Requests of ioctl(2) that tell a file system's UUID.
const (
	fsGetUUID      = 0x80111500 // FS_IOC_GETFSUUID, from Linux 6.9: a length and 16 bytes
	xfsGeometry    = 0x80705864 // XFS_IOC_FSGEOMETRY_V1: 112 bytes
	xfsGeometryOff = 64         // of the UUID in them
)

// diskUUID is the UUID of the file system of an open directory; "" where nobody tells.
func diskUUID(dir int) string {
	var answer [17]byte
	if ask(dir, fsGetUUID, answer[:]) && answer[0] == 16 {
		return fmt.Sprintf("%x", answer[1:])
	}
	var geometry [112]byte
	if ask(dir, xfsGeometry, geometry[:]) {
		return fmt.Sprintf("%x", geometry[xfsGeometryOff:xfsGeometryOff+16])
	}
	return ""
}

func ask(fd int, request uintptr, answer []byte) bool {
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), request, uintptr(unsafe.Pointer(&answer[0])))
	return errno == 0
}

// mountedExt4 reports whether an ext4 is mounted from a device, by anybody on this
// machine: the kernel lists them by the device's name.
func mountedExt4(device string) bool {
	link, err := os.Readlink("/sys/dev/block/" + device)
	if err != nil {
		return false
	}
	_, err = os.Stat("/sys/fs/ext4/" + filepath.Base(link))
	return err == nil
}

// mayHaveTwins reports whether the XFS of a device was mounted with nouuid: without it
// the kernel mounts no second one with the same UUID.
func mayHaveTwins(device string) bool {
	table, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return true
	}
	for line := range strings.Lines(string(table)) {
		fields := strings.Fields(line)
		if len(fields) > 6 && fields[2] == device {
			return strings.Contains(","+fields[len(fields)-1]+",", ",nouuid,")
		}
	}
	return false
}
