package session

import (
	"encoding/binary"
	"errors"
	"fmt"
	"sync"

	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
)

var (
	// ErrVersion means that the table has a version that this binary does not know.
	ErrVersion = errors.New("the table of inodes and handles has an unknown version")
	// ErrDamaged means that the table has content that no daemon leaves behind, even if it is
	// killed.
	ErrDamaged = errors.New("the table of inodes and handles is damaged")
	// ErrFull means that the table has no free slot, or that there is no memory for a new slot.
	ErrFull = errors.New("the table of inodes and handles is full")
)

// A Table contains the inodes and open files that the next daemon needs to know, in memory that
// outlives a daemon. Only one daemon writes to it at a time.
//
// The daemon may be killed between any two stores. A slot is filled before a single store of its
// number publishes it, a single store frees it, and a counter is incremented before its value is
// used. The next daemon therefore sees each change either completely or not at all. Nothing is
// durable: like the mount, a table does not survive a reboot.
//
// Methods are safe for concurrent use, provided that no two calls change the same slot.
type Table struct {
	mem sharedMemory
	fd  int // -1 for a read-only table

	inodes, handles uint64 // the capacities, in slots

	mu            sync.Mutex // guards the fields below, and the texts, exchanges and startups
	freeInodes    []uint32   // free slots that were in use
	freeHandles   []uint32   // the same for open files
	inodeMemory   int        // allocated bytes at the start of the inode slots
	handleMemory  int        // the same for the handle slots
	exchangeCount uint64     // total number of exchanges; the next replaces the oldest
}

// NewTable creates an empty table.
func NewTable() (*Table, error) { return newTable(maxInodes, maxHandles) }

func newTable(inodes, handles uint64) (*Table, error) {
	fd, err := unix.MemfdCreate("tierfs-table", unix.MFD_CLOEXEC|unix.MFD_ALLOW_SEALING)
	if err != nil {
		return nil, fmt.Errorf("create the table of inodes and handles: %w", err)
	}
	size := sizeOf(inodes, handles)
	err = unix.Ftruncate(fd, size)
	if err == nil {
		err = linux.Fallocate(fd, 0, 0, slotsAt)
	}
	if err == nil {
		err = seal(fd)
	}
	var mem []byte
	if err == nil {
		mem, err = unix.Mmap(fd, 0, int(size), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	}
	if err != nil {
		_ = unix.Close(fd)
		return nil, fmt.Errorf("create the table of inodes and handles: %w", err)
	}
	t := &Table{mem: sharedMemory{bytes: mem}, fd: fd, inodes: inodes, handles: handles}
	t.format()
	return t, nil
}

// seal prevents any change to the size of a memfd.
func seal(fd int) error {
	_, err := unix.FcntlInt(uintptr(fd), unix.F_ADD_SEALS, unix.F_SEAL_SHRINK|unix.F_SEAL_GROW|unix.F_SEAL_SEAL)
	return err
}

// format writes the header of an empty table that is not shared yet.
func (t *Table) format() {
	copy(t.mem.bytes, tableMagic)
	binary.NativeEndian.PutUint64(t.mem.bytes[inodesAt:], t.inodes)
	binary.NativeEndian.PutUint64(t.mem.bytes[handlesAt:], t.handles)
	binary.NativeEndian.PutUint32(t.mem.bytes[versionAt:], tableVersion)
	binary.NativeEndian.PutUint32(t.mem.bytes[sumAt:], headerSum(t.mem.bytes, tableVersion))
	t.mem.set64(lastNodeAt, rootNumber)
}

// rootNumber is the inode number of the root, which has no slot.
const rootNumber = 1

// headerSum returns the checksum of a header with the version v.
func headerSum(mem []byte, v uint32) uint32 {
	var b [28]byte
	copy(b[:8], mem[:8])
	binary.NativeEndian.PutUint32(b[versionAt:], v)
	copy(b[12:], mem[inodesAt:inodesAt+16])
	return uint32(xxh3.Hash(b[:]))
}

// sizeOf returns the size of a table in bytes.
func sizeOf(inodes, handles uint64) int64 {
	return slotsAt + int64(inodes)*inodeSize + int64(handles)*handleSize
}

// OpenTable maps and validates the table of the previous daemon, all of whose threads must have
// exited. The caller keeps ownership of the descriptor. Errors include [ErrVersion] and
// [ErrDamaged].
func OpenTable(fd int) (*Table, error) {
	own, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 3)
	if err != nil {
		return nil, fmt.Errorf("inherit the table of inodes and handles: %w", err)
	}
	t, err := openTable(own)
	if err != nil {
		_ = unix.Close(own)
	}
	return t, err
}

// InitOf reads the kernel's INIT request and its reply from the table of a daemon that may still be
// running. It validates only the header, and returns the same errors as [OpenTable].
func InitOf(fd int) (request, reply []byte, err error) {
	t, err := mapTable(fd, unix.PROT_READ, parseHeader)
	if err != nil {
		return nil, nil, err
	}
	request, reply = t.Init()
	return request, reply, unix.Munmap(t.mem.bytes)
}

func openTable(fd int) (*Table, error) {
	t, err := mapTable(fd, unix.PROT_READ|unix.PROT_WRITE, parseTable)
	if err != nil {
		return nil, err
	}
	t.fd = fd
	return t, nil
}

func mapTable(fd, access int, parse func(mem []byte) (*Table, error)) (*Table, error) {
	// Without the seal another process could shrink the table, and the next access would kill this
	// process.
	seals, err := unix.FcntlInt(uintptr(fd), unix.F_GET_SEALS, 0)
	if err != nil || seals&unix.F_SEAL_SHRINK == 0 {
		return nil, damaged("it is not sealed (%v)", err)
	}
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return nil, fmt.Errorf("stat the table of inodes and handles: %w", err)
	}
	if st.Size < slotsAt || st.Size > sizeOf(maxInodes, maxHandles) {
		return nil, damaged("it has %d bytes", st.Size)
	}
	mem, err := unix.Mmap(fd, 0, int(st.Size), access, unix.MAP_SHARED)
	if err != nil {
		return nil, fmt.Errorf("map the table of inodes and handles: %w", err)
	}
	t, err := parse(mem)
	if err != nil {
		_ = unix.Munmap(mem)
		return nil, err
	}
	return t, nil
}

func damaged(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrDamaged, fmt.Sprintf(format, args...))
}

// FD returns the table's descriptor for the supervisor. Close closes it.
func (t *Table) FD() int { return t.fd }

// Close unmaps the table in this process and closes its descriptor. No other method may be called
// during or after Close.
func (t *Table) Close() error {
	return errors.Join(unix.Munmap(t.mem.bytes), unix.Close(t.fd))
}

// Takeovers returns the number of takeovers of the mount.
func (t *Table) Takeovers() uint64 { return t.mem.get64(takeoversAt) }

// CountTakeover counts one more takeover and returns the new count.
func (t *Table) CountTakeover() uint64 { return t.mem.increment(takeoversAt) }

// Paused reports whether an operator has paused uploads and evictions.
func (t *Table) Paused() bool { return t.mem.get64(pausedAt) != 0 }

// SetPaused records for the next daemon whether uploads and evictions are paused.
func (t *Table) SetPaused(paused bool) {
	v := uint64(0)
	if paused {
		v = 1
	}
	t.mem.set64(pausedAt, v)
}

// StampSeries returns the number with which the mount's daemons stamp the segments that they have
// verified, or 0 if none has set it.
func (t *Table) StampSeries() uint64 { return t.mem.get64(stampSeriesAt) }

// SetStampSeries records the [Table.StampSeries] for the next daemon.
func (t *Table) SetStampSeries(series uint64) { t.mem.set64(stampSeriesAt, series) }

// NextNode returns an inode number that was never used before.
func (t *Table) NextNode() uint64 { return t.mem.increment(lastNodeAt) }

// NextHandle returns a number for an open file that was never used before.
func (t *Table) NextHandle() uint64 { return t.mem.increment(lastHandleAt) }

// SetInit stores the kernel's INIT request and its reply, of at most 256 bytes each. If the daemon
// dies during the call, the table lacks them, unless they were unchanged.
func (t *Table) SetInit(request, reply []byte) error {
	return errors.Join(t.setText(requestAt, request), t.setText(replyAt, reply))
}

// Init returns copies of the kernel's INIT request and its reply. They are empty if they were not
// stored.
func (t *Table) Init() (request, reply []byte) { return t.text(requestAt), t.text(replyAt) }

// SetMount stores the mount's device and name, of at most 256 bytes each. An unchanged value is
// never missing during the call.
func (t *Table) SetMount(device, name string) error {
	return errors.Join(t.setText(deviceAt, []byte(device)), t.setText(nameAt, []byte(name)))
}

// Mount returns the mount's device and name. They are empty if they were not stored.
func (t *Table) Mount() (device, name string) {
	return string(t.text(deviceAt)), string(t.text(nameAt))
}

func (t *Table) setText(at int, text []byte) error {
	if len(text) > maxTextBytes {
		return fmt.Errorf("a string of %d bytes does not fit the table: the limit is %d", len(text), maxTextBytes)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if string(t.mem.bytes[at+16:at+16+int(t.mem.get64(at))]) == string(text) {
		return nil // a daemon that dies while rewriting the same text must not lose it
	}
	t.mem.set64(at, 0)
	t.mem.write(at+16, text)
	t.mem.set64(at+8, xxh3.Hash(text))
	t.mem.set64(at, uint64(len(text)))
	return nil
}

// text returns a copy of a text. Its length was checked when the table was opened.
func (t *Table) text(at int) []byte {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.mem.get64(at)
	return append([]byte(nil), t.mem.bytes[at+16:at+16+int(n)]...)
}
