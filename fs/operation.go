package fs

import (
	"bytes"
	"cmp"
	"strconv"
)

// operations describes each operation for log lines. It is indexed by the opcode in linux/fuse.h.
var operations = [...]struct {
	name   string
	ranged bool // the request has an offset and a size, in the same position as a READ
	named  bool // the request ends with a name in a directory
}{
	1: {"lookup", false, true}, 3: {name: "getattr"}, 4: {name: "setattr"}, 5: {name: "readlink"}, 6: {"symlink", false, true}, 8: {"mknod", false, true},
	9: {"mkdir", false, true}, 10: {"unlink", false, true}, 11: {"rmdir", false, true}, 12: {"rename", false, true}, 13: {"link", false, true},
	14: {name: "open"}, opRead: {"read", true, false}, 16: {"write", true, false}, 17: {name: "statfs"}, 18: {name: "release"}, 20: {name: "fsync"},
	21: {name: "setxattr"}, opGetXAttr: {name: "getxattr"}, opListXAttr: {name: "listxattr"}, 24: {name: "removexattr"}, 25: {name: "flush"},
	27: {name: "opendir"}, opReadDir: {name: "readdir"}, 29: {name: "releasedir"}, 30: {name: "fsyncdir"}, 34: {name: "access"}, 35: {"create", false, true},
	opIoctl: {name: "ioctl"}, 43: {name: "fallocate"}, opReadDirPlus: {name: "readdirplus"}, 45: {"rename", false, true}, 46: {name: "lseek"},
	47: {name: "copy_file_range"}, 51: {name: "tmpfile"}, 52: {name: "statx"},
}

// describe returns the log attributes that describe a request. pathOf returns the path of an inode.
func (m message) describe(pathOf func(node uint64) string) []any {
	code := int(m.opcode())
	op := operations[min(code, len(operations)-1)]
	caller, _ := statusOf(m.pid()) // fails if the caller has exited or is the kernel
	name := cmp.Or(op.name, strconv.Itoa(code))
	what := []any{"operation", name, "file", pathOf(m.node()), "pid", m.pid(), "program", caller["Name"]}
	if op.ranged {
		r := m.byteRange()
		what = append(what, "offset", r.offset, "bytes", r.size)
	}
	if op.named {
		names := bytes.TrimRight(m, "\x00")
		// the new name, if there are two
		what = append(what, "name", string(names[bytes.LastIndexByte(names, 0)+1:]))
	}
	return what
}
