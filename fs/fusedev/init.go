package fusedev

import (
	"bytes"
	"fmt"
	"strings"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// HandleInit reads the kernel's INIT request and replies to it. keep is called with the request and the
// reply before the reply is sent, because the next daemon needs both.
func (d *Device) HandleInit(keep func(request, reply []byte) error) error {
	slot := d.requests.Take()
	defer d.requests.Free(slot)
	n, err := d.read(slot.Buffer())
	if err != nil {
		return fmt.Errorf("read INIT: %w", err)
	}
	request := slot.Buffer()[:n]
	reply, err := d.InitReply(request)
	if err != nil {
		return err
	}
	if err := keep(request, reply); err != nil {
		return err
	}
	if err := d.write(reply, nil); err != nil {
		return fmt.Errorf("reply to INIT: %w", err)
	}
	return nil
}

// InitReply passes an INIT to the protocol server, which learns the kernel's features from it, and
// returns the reply. Nothing is sent to the kernel.
func (d *Device) InitReply(request []byte) ([]byte, error) {
	out := make([]byte, pageBytes)
	n, status := d.opt.Protocol.HandleRequest([][]byte{request}, [][]byte{out})
	if n < OutHeaderBytes || !status.Ok() {
		return nil, fmt.Errorf("INIT of %d bytes: %w", len(request), unix.EPROTO)
	}
	if errno := message(out).uint32At(4); errno != 0 {
		return nil, fmt.Errorf("INIT of %d bytes: %w", len(request), unix.Errno(-int32(errno)))
	}
	return out[:n], nil
}

// CheckInitReply is InitReply for a takeover. It fails unless the new reply equals the reply that
// the kernel received.
func (d *Device) CheckInitReply(request, reply []byte) error {
	now, err := d.InitReply(request)
	if err != nil {
		return err
	}
	if differs := initDifference(reply, now); differs != "" {
		return fmt.Errorf("it was mounted with different FUSE parameters: %s", differs)
	}
	return nil
}

// Offsets in an INIT request and in its reply. An older kernel or library may send a shorter
// message.
const (
	initInFlags  = 52
	initInFlags2 = 56

	initOutFlags  = OutHeaderBytes + int(unsafe.Offsetof(fuse.InitOut{}.Flags))
	initOutFlags2 = OutHeaderBytes + int(unsafe.Offsetof(fuse.InitOut{}.Flags2))
)

// flagsAt returns the 64 feature bits whose halves are at two offsets.
func flagsAt(m message, low, high int) uint64 {
	flags := uint64(m.uint32At(uintptr(low)))
	if flags&fuse.CAP_INIT_EXT != 0 {
		flags |= uint64(m.uint32At(uintptr(high))) << 32
	}
	return flags
}

// Offered returns the features that the kernel offers in its INIT.
func Offered(request []byte) uint64 { return flagsAt(request, initInFlags, initInFlags2) }

// Negotiated returns the features in the reply to an INIT.
func Negotiated(reply []byte) uint64 { return flagsAt(reply, initOutFlags, initOutFlags2) }

// initDifference describes how two replies to the same INIT request differ. It returns "" if they
// are equal.
func initDifference(before, now []byte) string {
	if bytes.Equal(before, now) {
		return ""
	}
	if len(before) != len(now) || len(now) != OutHeaderBytes+int(unsafe.Sizeof(fuse.InitOut{})) {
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
		fields[i].at += uintptr(OutHeaderBytes)
	}
	return fields
}
