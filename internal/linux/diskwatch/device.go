package diskwatch

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// blockSize is the size and the alignment of a probe, which suit direct I/O on any device.
const blockSize = 4096

// Device is the [Disk] below a directory. Its probes overwrite one block of a file that has no
// name, so they leave nothing behind.
type Device struct {
	dir      int
	file     int    // -1 until a probe has created the file
	counters string // the path of the block device's statistics
	block    []byte
}

// NewDevice returns the disk of an open directory. The caller must close it.
func NewDevice(dir int) *Device {
	var st unix.Stat_t
	_ = unix.Fstat(dir, &st) // after an error, the counters do not exist
	counters := fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(st.Dev), unix.Minor(st.Dev))

	buffer := make([]byte, 2*blockSize)
	aligned := -uintptr(unsafe.Pointer(&buffer[0])) % blockSize
	return &Device{dir: dir, file: -1, counters: counters, block: buffer[aligned:][:blockSize]}
}

// Probe implements [Disk]. It ignores errors, because a disk that is full or has failed does
// respond.
//
// A frozen file system blocks the write, and so does a device that hangs. Direct I/O needs no
// fsync, which would wait for the journal and for the dirty pages of other files.
func (d *Device) Probe() {
	if d.file < 0 {
		file, err := unix.Openat(d.dir, ".", unix.O_TMPFILE|unix.O_WRONLY|unix.O_CLOEXEC, 0o600)
		if err != nil {
			return
		}
		d.file = file
		_, _ = unix.FcntlInt(uintptr(file), unix.F_SETFL, unix.O_DIRECT) // an older tmpfs refuses it
	}
	_, _ = unix.Pwrite(d.file, d.block, 0)
}

// Writes implements [Disk]. A file system without a block device of its own, such as btrfs, has no
// count.
func (d *Device) Writes() uint64 {
	const completedWrites = 4 // see Documentation/block/stat.rst in Linux

	text, _ := os.ReadFile(d.counters) // empty after an error
	fields := strings.Fields(string(text))
	if len(fields) <= completedWrites {
		return 0
	}
	writes, _ := strconv.ParseUint(fields[completedWrites], 10, 64) // 0 after an error
	return writes
}

// Close frees the file of the probes.
func (d *Device) Close() {
	if d.file >= 0 {
		_ = unix.Close(d.file) // its content does not matter
	}
}
