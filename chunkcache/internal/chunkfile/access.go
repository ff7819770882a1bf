package chunkfile

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"

	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"
)

const (
	AccessMagic     = "TIERFSAC"
	accessEntrySize = 16
)

var errAccess = errors.New("not an access table")

// AccessTable maps the nonce in each file's name to the time of its last read, in Unix nanoseconds.
type AccessTable map[uint64]int64

// BeginAccess begins the encoding of an access table, with capacity for the given number of files.
func BeginAccess(files int) []byte {
	return append(make([]byte, 0, len(AccessMagic)+accessEntrySize*files+8), AccessMagic...)
}

// AppendAccess adds the time of a file's last read to such a table.
func AppendAccess(b []byte, nonce uint64, at int64) []byte {
	b = binary.LittleEndian.AppendUint64(b, nonce)
	return binary.LittleEndian.AppendUint64(b, uint64(at))
}

func sealAccess(b []byte) []byte { return binary.LittleEndian.AppendUint64(b, xxh3.Hash(b)) }

// parseAccess decodes a whole access table.
func parseAccess(b []byte) (AccessTable, error) {
	n := len(b) - len(AccessMagic) - 8
	if n < 0 || n%accessEntrySize != 0 || string(b[:len(AccessMagic)]) != AccessMagic {
		return nil, errAccess
	}
	body := b[:len(b)-8]
	if xxh3.Hash(body) != binary.LittleEndian.Uint64(b[len(body):]) {
		return nil, fmt.Errorf("%w: checksum", errAccess)
	}
	t := make(AccessTable, n/accessEntrySize)
	for body = body[len(AccessMagic):]; len(body) > 0; body = body[accessEntrySize:] {
		t[binary.LittleEndian.Uint64(body)] = int64(binary.LittleEndian.Uint64(body[8:]))
	}
	return t, nil
}

// LoadAccess reads the access table of the previous run. It returns nil if there is none.
func (d *Dir) LoadAccess() (AccessTable, error) {
	fd, err := d.openPath(accessFile, unix.O_RDONLY)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return nil, fmt.Errorf("stat %s: %w", accessFile, err)
	}
	if st.Size > maxLength {
		return nil, fmt.Errorf("%w: %d bytes", errAccess, st.Size)
	}
	b := make([]byte, st.Size)
	if err := pread(fd, b, 0); err != nil {
		return nil, fmt.Errorf("read %s: %w", accessFile, err)
	}
	return parseAccess(b)
}

// SaveAccess completes and writes a table from BeginAccess. The file is not synced, because its loss
// affects only the order in which files are dropped.
func (d *Dir) SaveAccess(b []byte) error {
	b = sealAccess(b)
	return d.WithSpace(int64(len(b)), func() error { return d.replace(accessFile, b) })
}

// replace atomically replaces the content of a file at the top level of the cache directory.
func (d *Dir) replace(name string, data []byte) error {
	part := name + partSuffix
	fd, err := d.openPath(part, unix.O_WRONLY|unix.O_CREAT|unix.O_TRUNC)
	if err != nil {
		return err
	}
	err = Pwrite(fd, data, 0)
	if cerr := unix.Close(fd); err == nil {
		err = cerr
	}
	if err == nil {
		err = unix.Renameat(d.fd, part, d.fd, name)
	}
	if err != nil {
		unix.Unlinkat(d.fd, part, 0)
		return fmt.Errorf("write %s: %w", name, err)
	}
	return nil
}
