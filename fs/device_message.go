package fs

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"strings"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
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

	inHeaderBytes  = int(unsafe.Sizeof(fuse.InHeader{}))
	outHeaderBytes = int(unsafe.Sizeof(fuse.OutHeader{}))
	uniqueAt       = int(unsafe.Offsetof(fuse.InHeader{}.Unique))
)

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
	binary.NativeEndian.PutUint32(reply[0:], uint32(outHeaderBytes))
	binary.NativeEndian.PutUint32(reply[4:], uint32(-int32(status)))
	return outHeaderBytes
}

// setUnique sets the id of the request to which a reply belongs.
func setUnique(reply []byte, unique uint64) { binary.NativeEndian.PutUint64(reply[8:], unique) }

// Offsets in an INIT request and in its reply. An older kernel or library may send a shorter
// message.
const (
	initInFlags  = 52
	initInFlags2 = 56

	initOutFlags  = outHeaderBytes + int(unsafe.Offsetof(fuse.InitOut{}.Flags))
	initOutFlags2 = outHeaderBytes + int(unsafe.Offsetof(fuse.InitOut{}.Flags2))
)

// flagsAt returns the 64 feature bits whose halves are at two offsets.
func flagsAt(m message, low, high int) uint64 {
	flags := uint64(m.uint32At(uintptr(low)))
	if flags&fuse.CAP_INIT_EXT != 0 {
		flags |= uint64(m.uint32At(uintptr(high))) << 32
	}
	return flags
}

// offered returns the features that the kernel offers in its INIT.
func offered(request []byte) uint64 { return flagsAt(request, initInFlags, initInFlags2) }

// negotiated returns the features in the reply to an INIT.
func negotiated(reply []byte) uint64 { return flagsAt(reply, initOutFlags, initOutFlags2) }

// initDifference describes how two replies to the same INIT request differ. It returns "" if they
// are equal.
func initDifference(before, now []byte) string {
	if bytes.Equal(before, now) {
		return ""
	}
	if len(before) != len(now) || len(now) != outHeaderBytes+int(unsafe.Sizeof(fuse.InitOut{})) {
		return fmt.Sprintf("%d bytes, now %d", len(before), len(now))
	}
	var differ []string
	for _, field := range initFields() {
		was := message(before).uint32At(field.at)
		is := message(now).uint32At(field.at)
		if was != is {
			differ = append(differ, fmt.Sprintf("%s %#x, now %#x", field.name, was, is))
		}
	}
	if differ == nil {
		return "reserved bytes"
	}
	return strings.Join(differ, "; ")
}

type initField struct {
	name string
	at   uintptr
}

func initFields() []initField {
	var out fuse.InitOut
	fields := []initField{
		{"major version", unsafe.Offsetof(out.Major)},
		{"minor version", unsafe.Offsetof(out.Minor)},
		{"read-ahead", unsafe.Offsetof(out.MaxReadAhead)},
		{"features", unsafe.Offsetof(out.Flags)},
		{"extended features", unsafe.Offsetof(out.Flags2)},
		{"background requests", unsafe.Offsetof(out.MaxBackground)},
		{"maximum write size", unsafe.Offsetof(out.MaxWrite)},
		{"timestamp granularity", unsafe.Offsetof(out.TimeGran)},
		{"pages", unsafe.Offsetof(out.MaxPages)},
		{"stacked file systems", unsafe.Offsetof(out.MaxStackDepth)},
		{"timeout", unsafe.Offsetof(out.RequestTimeout)},
	}
	for i := range fields {
		fields[i].at += uintptr(outHeaderBytes)
	}
	return fields
}
