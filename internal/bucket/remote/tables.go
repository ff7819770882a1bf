package remote

import (
	"context"
	"encoding/binary"
	"io"

	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

const (
	// tableSuffix names the copy of the segment's table in an encoded sidecar object.
	tableSuffix = ".table"
	// tablesDir is the directory of [Tables] in a volume's .tierfs.
	tablesDir = "tables"
	// maxTable is above the size in bytes of any table.
	maxTable = 1 << 20
)

// Tables keeps the tables of a volume's encoded segments on its disk, so that the first cold read of
// a segment takes one GET like any other. A file has the table and its XXH3-64, and is named after the
// upload id. The files are a cache: they are not synced, and a read replaces one that is missing or
// invalid. A nil *Tables keeps nothing.
type Tables struct {
	StateDir int // a descriptor of .tierfs
	// MayWrite reports whether the disk has space for a small file.
	MayWrite func() bool
}

func tableFile(rec marker.Marker) string { return tablesDir + "/" + rec.UploadID.String() }

// load returns the table of an upload, or nil.
func (t *Tables) load(rec marker.Marker) []byte {
	if t == nil {
		return nil
	}
	dir, err := linux.Open(t.StateDir, tablesDir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil
	}
	defer unix.Close(dir)
	b, err := durable.ReadFile(dir, rec.UploadID.String(), maxTable)
	end := len(b) - 8
	if err != nil || end < 0 || binary.LittleEndian.Uint64(b[end:]) != xxh3.Hash(b[:end]) {
		return nil
	}
	return b[:end]
}

// save ignores errors, because they cost only further GETs.
func (t *Tables) save(rec marker.Marker, table []byte) {
	if t == nil || !t.MayWrite() {
		return
	}
	_ = unix.Mkdirat(t.StateDir, tablesDir, 0o700)
	flags := unix.O_WRONLY | unix.O_CREAT | unix.O_TRUNC | unix.O_NOFOLLOW | unix.O_CLOEXEC
	fd, err := linux.Open(t.StateDir, tableFile(rec), flags, 0o600)
	if err != nil {
		return
	}
	defer unix.Close(fd)
	_, _ = unix.Write(fd, binary.LittleEndian.AppendUint64(table[:len(table):len(table)], xxh3.Hash(table)))
}

// Remove deletes the table of an upload, if there is one.
func (t *Tables) Remove(rec marker.Marker) {
	if t != nil && rec.Encoding != Plain {
		_ = linux.Unlink(t.StateDir, tableFile(rec), 0)
	}
}

// CheckDecodable shows that this process can decode an upload, and keeps its table for cold reads. A
// volume calls it before it evicts the segment. It makes no request for a plain upload or a known
// table, and fails like [Reader.GetRange].
func (s Segment) CheckDecodable(ctx context.Context, store *bucket.Bucket, tables *Tables) error {
	if s.Marker.Encoding == Plain {
		return nil
	}
	r := &Reader{segment: s, store: store, tables: tables, strict: true}
	if s.Marker.Encoding != Encrypted || tables.load(s.Marker) != nil {
		_, err := r.open(ctx, store)
		return err
	}
	_, err := r.ReadRange(ctx, s.Marker.Size-1, 1) // only a chunk verifies the header's nonce
	return err
}

// encoded describes an encoded object of the upload, whose Size must be exact.
func (s Segment) encoded(store *bucket.Bucket, object Object) (encodedObject, error) {
	layers, err := layersOf(store, s.Marker.Encoding)
	o := encodedObject{layers: layers, label: labelOf(s.Marker, object.Suffix), storedSize: object.Size}
	if object.Suffix == bucket.LogSuffix {
		o.size = s.Marker.Size
	}
	return o, err
}

// tableOf returns the table of the segment's object, given the object's bytes.
func (s Segment) tableOf(ctx context.Context, store *bucket.Bucket, stored io.ReaderAt) ([]byte, error) {
	o, err := s.encoded(store, s.Log())
	if err != nil {
		return nil, err
	}
	_, table, err := o.open(ctx, codec.ReadFrom(stored))
	return table, err
}

func readFunc(ctx context.Context, store objstore.Store, key string) codec.ReadFunc {
	return func(off, n int64) ([]byte, error) { return objstore.ReadRange(ctx, store, key, off, n) }
}
