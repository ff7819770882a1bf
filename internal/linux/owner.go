package linux

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"strings"

	"golang.org/x/sys/unix"
)

// ErrPrivate means that root could read a file, but must not do so on behalf of an [Owner]. It wraps
// EACCES.
var ErrPrivate = fmt.Errorf("%w for the owner of the directory and for the broker's user; "+
	"if the file is the broker's, give it and the directory to the broker's user with chown", unix.EACCES)

// Owner is the user and group of a directory. That user can move files into the directory without
// being able to read them, so root copies a file from there only if the user could. The mode
// bits and the ACL count, but not the user's other groups.
type Owner struct {
	UID, GID uint32
	// Also reports whether another user who is known to write the directory's files could read a file. It
	// is called only if the owner could not, and may be nil.
	Also func(fd int, st *unix.Stat_t) bool
}

// OwnerOf is [NewOwner] for an open directory.
func OwnerOf(dir int) (Owner, error) {
	var st unix.Stat_t
	err := unix.Fstat(dir, &st)
	return NewOwner(st.Uid, st.Gid, st.Mode), PathError("stat", ".", err)
}

// NewOwner returns the owner of a directory with these attributes. Root counts only if no other user can
// move files into the directory. The group's bits include what an ACL grants.
func NewOwner(uid, gid, mode uint32) Owner {
	const unknown = math.MaxUint32 // no file has this id
	switch {
	case uid == 0 && mode&unix.S_IWOTH != 0:
		return Owner{UID: unknown, GID: unknown}
	case uid == 0 && mode&unix.S_IWGRP != 0:
		return Owner{UID: unknown, GID: cmp.Or(gid, unknown)}
	}
	return Owner{UID: uid, GID: gid}
}

// MayRead reports whether the mode bits let the owner read a file, or search a directory.
func (o Owner) MayRead(st *unix.Stat_t) bool {
	needed := readBit(st)
	if st.Gid == o.GID {
		needed <<= 3 // the group's bit
	}
	mayChmod := o.UID == 0 || o.UID == st.Uid
	return mayChmod || st.Mode&needed != 0
}

// MayReadOpen is [Owner.MayRead] for an open file, whose ACL counts too.
func (o Owner) MayReadOpen(fd int, st *unix.Stat_t) bool {
	return o.MayRead(st) || o.hasACLEntry(fd, st)
}

// readBit returns the permission to read a file or to search a directory, as a bit for other users.
func readBit(st *unix.Stat_t) uint32 {
	if st.Mode&unix.S_IFMT == unix.S_IFDIR {
		return unix.S_IXOTH
	}
	return unix.S_IROTH
}

// hasACLEntry reports whether an open file's ACL names the owner or its group, and allows what
// [Owner.MayRead] asks for. The format is that of linux/posix_acl_xattr.h.
func (o Owner) hasACLEntry(fd int, st *unix.Stat_t) (allowed bool) {
	const headerSize, entrySize, namedUser, namedGroup = 4, 8, 0x02, 0x08

	acl := make([]byte, 4<<10)
	size, err := unix.Fgetxattr(fd, "system.posix_acl_access", acl)
	if err != nil {
		return false
	}

	needed := readBit(st) & (st.Mode >> 3) // the group's bits are the ACL's mask
	for at := headerSize; at+entrySize <= size; at += entrySize {
		tag, id := binary.LittleEndian.Uint16(acl[at:]), binary.LittleEndian.Uint32(acl[at+4:])
		allows := uint32(acl[at+2])&needed != 0
		switch {
		case tag == namedUser && id == o.UID: // it overrides the groups
			return allows
		case tag == namedGroup && id == o.GID:
			allowed = allows
		}
	}
	return allowed
}

// Check fails with [ErrPrivate] unless the owner could read an open file, or [Owner.Also] accepts it.
// name is for the error.
func (o Owner) Check(fd int, name string) error {
	var st unix.Stat_t
	err := unix.Fstat(fd, &st)
	if err != nil || o.MayReadOpen(fd, &st) {
		return PathError("read", name, err)
	}
	if o.Also == nil || !o.Also(fd, &st) {
		return PathError("read", name, ErrPrivate)
	}
	return nil
}

// Open is like [Open] for reading, but also checks each element of name with [Owner.Check].
func (o Owner) Open(dir int, name string, flags int) (int, error) {
	if first, rest, nested := strings.Cut(name, "/"); nested {
		parent, err := o.Open(dir, first, unix.O_DIRECTORY)
		if err != nil {
			return -1, err
		}
		defer unix.Close(parent)
		return o.Open(parent, rest, flags)
	}

	fd, err := Open(dir, name, unix.O_RDONLY|flags, 0)
	if err != nil {
		return -1, err
	}
	if err := o.Check(fd, name); err != nil {
		_ = unix.Close(fd)
		return -1, err
	}
	return fd, nil
}

// ReadFile returns the content of a file that [Owner.Open] accepts. It fails with EFBIG for more than
// limit bytes.
func (o Owner) ReadFile(dir int, name string, limit int64) ([]byte, error) {
	fd, err := o.Open(dir, name, 0)
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd)

	content, err := io.ReadAll(io.NewSectionReader(Reader(fd), 0, limit+1))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	if int64(len(content)) > limit {
		return nil, PathError("read", name, unix.EFBIG)
	}
	return content, nil
}
