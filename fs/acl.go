package fs

import (
	"encoding/binary"
	"errors"
	"strings"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// POSIX ACLs are stored on the backing inodes. The kernel reads them as extended attributes, caches
// them for as long as the other attributes, and enforces them. This package handles two remaining
// cases. The first is the umask: a new inode inherits the default ACL of its backing directory, in
// which case the creator's umask must be ignored, so the kernel sends the umask instead of applying
// it (see umask.go). The second is the ACL of the root, whose backing directory is accessible only
// to the root user.
//
// A mount that did not negotiate ACLs shows none until it is mounted again. The kernel checks only
// modes on such a mount, and users would otherwise rely on an ACL that is stored but not enforced.

// aclFlags are the FUSE features that a mount with ACLs needs.
const aclFlags = fuse.CAP_POSIX_ACL | fuse.CAP_DONT_MASK | fuse.CAP_SETXATTR_EXT

const (
	aclPrefix  = "system.posix_acl_"
	aclAccess  = aclPrefix + "access"
	aclDefault = aclPrefix + "default"

	// xfsACLPrefix is the prefix of the second names under which XFS shows the same ACLs to root.
	xfsACLPrefix = "trusted.SGI_ACL_"
)

// In an extended attribute, an ACL consists of a 4-byte version followed by 8 bytes per entry: the
// tag (2 bytes), the permission bits (2), and the user or group id (4). All fields are
// little-endian.
const (
	aclHeader  = 4
	aclEntry   = 8
	aclVersion = 2

	aclUserObj  = 0x01
	aclGroupObj = 0x04
	aclMask     = 0x10
	aclOther    = 0x20
)

var errACL = errors.New("not an access control list")

// aclEntries calls f with the tag and the permission bits of each entry, and replaces the bits with
// the result.
func aclEntries(acl []byte, f func(tag, bits uint16) uint16) error {
	if len(acl) < aclHeader || (len(acl)-aclHeader)%aclEntry != 0 || binary.LittleEndian.Uint32(acl) != aclVersion {
		return errors.Join(errACL, unix.EINVAL)
	}
	for e := acl[aclHeader:]; len(e) > 0; e = e[aclEntry:] {
		bits := f(binary.LittleEndian.Uint16(e), binary.LittleEndian.Uint16(e[2:]))
		binary.LittleEndian.PutUint16(e[2:], bits)
	}
	return nil
}

// applyModeToACL sets the permission bits of an ACL from mode, as chmod(2) does.
func applyModeToACL(acl []byte, mode uint32) error {
	group := uint16(aclGroupObj)
	err := aclEntries(acl, func(tag, bits uint16) uint16 {
		if tag == aclMask {
			group = aclMask // if there is a mask, the mode's group bits apply to it
		}
		return bits
	})
	if err != nil {
		return err
	}
	return aclEntries(acl, func(tag, bits uint16) uint16 {
		switch tag {
		case aclUserObj:
			return uint16(mode >> 6 & 7)
		case group:
			return uint16(mode >> 3 & 7)
		case aclOther:
			return uint16(mode & 7)
		}
		return bits
	})
}

// aclMode returns the permission bits of a file that has the given ACL. plain is set if these bits
// express the whole ACL.
func aclMode(acl []byte) (mode uint32, plain bool, err error) {
	plain = true
	var group, mask uint32
	err = aclEntries(acl, func(tag, bits uint16) uint16 {
		switch tag {
		case aclUserObj:
			mode |= uint32(bits) & 7 << 6
		case aclGroupObj:
			group = uint32(bits) & 7 << 3
		case aclOther:
			mode |= uint32(bits) & 7
		case aclMask:
			mask = uint32(bits) & 7 << 3
			plain = false
		default:
			plain = false
		}
		return bits
	})
	if plain {
		return mode | group, true, err
	}
	return mode | mask, false, err
}

// ownXAttrPrefix begins the names of all attributes in which tierfs keeps the state of a backing file.
const ownXAttrPrefix = "trusted.tierfs."

// hiddenXAttr reports whether the mount hides an extended attribute.
func (f *fileSystem) hiddenXAttr(n *node, attr string) bool {
	isDisabledACL := !f.acls && strings.HasPrefix(attr, aclPrefix)
	isRootXFSACL := n.isRoot() && strings.HasPrefix(attr, xfsACLPrefix)
	isOwn := strings.HasPrefix(attr, ownXAttrPrefix)
	return isDisabledACL || isRootXFSACL || isOwn
}

// getACL reads an ACL. A backing file system without ACL support returns EOPNOTSUPP, which would
// make the kernel deny every access. getACL returns ENODATA instead, which means that the inode has
// no ACL.
func (f *fileSystem) getACL(n *node, fd int, attr string, dest []byte) (int, error) {
	var size int
	var err error
	if n.isRoot() && attr == aclAccess {
		size, err = f.rootACL(dest)
	} else {
		size, err = unix.Getxattr(procPath(fd), attr, dest)
	}
	if errors.Is(err, unix.EOPNOTSUPP) {
		err = unix.ENODATA
	}
	return size, err
}

// rootACL reads the ACL of the root, which is the backing directory's ACL combined with the mode
// that the broker sees.
func (f *fileSystem) rootACL(dest []byte) (int, error) {
	f.rootMu.Lock()
	defer f.rootMu.Unlock()
	size, err := unix.Getxattr(procPath(f.root), aclAccess, dest)
	if err != nil || len(dest) == 0 {
		return size, err
	}
	return size, applyModeToACL(dest[:size], f.rootAttr.Mode)
}

// setACL sets an ACL. clearSetGID also clears the set-group-id bit.
func (f *fileSystem) setACL(n *node, fd int, attr string, acl []byte, flags int, clearSetGID bool) error {
	if n.isRoot() && attr == aclAccess {
		return f.setRootACL(acl, clearSetGID)
	}
	if err := unix.Setxattr(procPath(fd), attr, acl, flags); err != nil || !clearSetGID {
		return err
	}
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil || st.Mode&unix.S_ISGID == 0 {
		return err
	}
	return chmod(fd, st.Mode&0o7777&^unix.S_ISGID)
}

// setRootACL sets the ACL of the root. Like changeRoot, it saves the permission bits through
// setRoot. The other entries are stored on the backing directory, which stays accessible only to
// root.
func (f *fileSystem) setRootACL(acl []byte, clearSetGID bool) error {
	mode, plain, err := aclMode(acl)
	if err != nil {
		return err
	}
	f.rootMu.Lock()
	defer f.rootMu.Unlock()
	if plain {
		err = removeXAttr(procPath(f.root), aclAccess)
	} else if err = applyModeToACL(acl, backingRootMode); err == nil {
		err = unix.Setxattr(procPath(f.root), aclAccess, acl, 0)
	}
	if err != nil {
		return err
	}
	a := f.rootAttr
	a.Mode = a.Mode&^0o777 | mode
	if clearSetGID {
		a.Mode &^= unix.S_ISGID
	}
	if err := f.setRoot(a); err != nil {
		return err
	}
	f.rootAttr = a
	return nil
}

// backingRootMode is the mode of the backing directory, which only root may access.
const backingRootMode = 0o700

// removeXAttr removes an extended attribute. A missing attribute is not an error.
func removeXAttr(path, attr string) error {
	if err := unix.Removexattr(path, attr); err != unix.ENODATA {
		return err
	}
	return nil
}
