package fusedev

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"strconv"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/tierfs/tierfs/internal/linux"
)

// Operation codes that go-fuse does not export.
const (
	opRead        = 15
	opForget      = 2
	opGetXAttr    = 22
	opListXAttr   = 23
	opReadDir     = 28
	opInterrupt   = 36
	opIoctl       = 39
	opBatchForget = 42
	opReadDirPlus = 44
)

// The sizes of the headers of a request and of a reply.
const (
	InHeaderBytes  = int(unsafe.Sizeof(fuse.InHeader{}))
	OutHeaderBytes = int(unsafe.Sizeof(fuse.OutHeader{}))
)

const uniqueAt = int(unsafe.Offsetof(fuse.InHeader{}.Unique))

// A message is a raw request from the kernel. It consists of a header and the operation's
// arguments, in native byte order.
type message []byte

func (m message) opcode() uint32 {
	return binary.NativeEndian.Uint32(m[unsafe.Offsetof(fuse.InHeader{}.Opcode):])
}
func (m message) unique() uint64 {
	return binary.NativeEndian.Uint64(m[uniqueAt:])
}

func (m message) node() uint64 {
	return binary.NativeEndian.Uint64(m[unsafe.Offsetof(fuse.InHeader{}.NodeId):])
}
func (m message) pid() uint32 {
	return binary.NativeEndian.Uint32(m[unsafe.Offsetof(fuse.InHeader{}.Pid):])
}

// byteRange is a part of a file.
type byteRange struct {
	offset uint64
	size   uint32
}

// byteRange returns the range of a READ or WRITE.
func (m message) byteRange() byteRange {
	return byteRange{
		binary.NativeEndian.Uint64(m[unsafe.Offsetof(fuse.ReadIn{}.Offset):]),
		binary.NativeEndian.Uint32(m[unsafe.Offsetof(fuse.ReadIn{}.Size):]),
	}
}

// uint32At returns the 32-bit integer at an offset, or 0 if the message is too short.
func (m message) uint32At(at uintptr) int {
	if len(m) < int(at)+4 {
		return 0
	}
	return int(binary.NativeEndian.Uint32(m[at:]))
}

// isForget reports whether the request is a FORGET or BATCH_FORGET, to which the kernel expects no
// reply.
func (m message) isForget() bool {
	op := m.opcode()
	return op == opForget || op == opBatchForget
}

// payload returns how many bytes may follow the fixed part of the reply.
func (m message) payload() int {
	switch m.opcode() {
	case opRead, opReadDir, opReadDirPlus:
		return m.uint32At(unsafe.Offsetof(fuse.ReadIn{}.Size))
	case opGetXAttr, opListXAttr:
		return m.uint32At(unsafe.Offsetof(fuse.GetXAttrIn{}.Size))
	case opIoctl:
		return m.uint32At(unsafe.Offsetof(fuse.IoctlIn{}.OutSize)) + int(unsafe.Sizeof(fuse.IoctlOut{}))
	}
	return 0 // a link's target and all fixed parts fit into the smallest buffer
}

// errorReply encodes an error reply for a request that go-fuse did not answer, and returns the
// reply's size.
func errorReply(reply []byte, status fuse.Status) int {
	binary.NativeEndian.PutUint32(reply[0:], uint32(OutHeaderBytes))
	binary.NativeEndian.PutUint32(reply[4:], uint32(-int32(status)))
	return OutHeaderBytes
}

// setUnique sets the id of the request to which a reply belongs.
func setUnique(reply []byte, unique uint64) { binary.NativeEndian.PutUint64(reply[8:], unique) }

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
	caller, _ := linux.ThreadStatus(m.pid()) // fails if the caller has exited or is the kernel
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
