package tail

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/objstore"
)

// ID distinguishes the indexes in one volume's key directory. A new volume that takes over the name
// of a lost one, or a broker that is formatted for another cluster, has another ID. It therefore
// never overwrites the earlier index or deletes its packs.
type ID uint64

// IDOf returns the ID under which a volume stores the tails of a cluster.
func IDOf(volumeID, cluster string) ID { return ID(xxh3.HashString(volumeID + "/" + cluster)) }

// PackID identifies a pack among those of an index. It is never reused.
type PackID uint64

// FirstPackID returns a random id, from which a writer can count upwards without an overflow.
func FirstPackID() PackID {
	var b [8]byte
	rand.Read(b[:])
	return PackID(binary.LittleEndian.Uint64(b[:]) >> 1)
}

// Location is where an index and its packs are stored.
type Location struct {
	Dir string // the volume's key directory, {prefix}/{volume}
	ID  ID
}

// IndexPrefix returns the key prefix of all indexes in a volume's key directory.
func IndexPrefix(dir string) string {
	return bucket.JoinKey(dir, bucket.StateDir, bucket.TailIndexPrefix)
}

// IndexKey returns the key of the index.
func (l Location) IndexKey() string { return fmt.Sprintf("%s%016x", IndexPrefix(l.Dir), uint64(l.ID)) }

// PackPrefix returns the key prefix of the index's packs.
func (l Location) PackPrefix() string {
	return bucket.JoinKey(l.Dir, bucket.StateDir, fmt.Sprintf("%s%016x-", bucket.PackPrefix, uint64(l.ID)))
}

// PackKey returns the key of a pack.
func (l Location) PackKey(id PackID) string {
	return fmt.Sprintf("%s%016x", l.PackPrefix(), uint64(id))
}

// ParseIndexKey is the inverse of [Location.IndexKey]. It returns false for any other key.
func ParseIndexKey(key string) (Location, bool) {
	dir, name, _ := strings.Cut(key, "/"+bucket.StateDir+"/"+bucket.TailIndexPrefix)
	id, _ := strconv.ParseUint(name, 16, 64)
	l := Location{dir, ID(id)}
	return l, l.IndexKey() == key
}

// ParsePackKey is the inverse of [Location.PackKey]. It returns false for any other key.
func ParsePackKey(key string) (Location, PackID, bool) {
	dir, name, _ := strings.Cut(key, "/"+bucket.StateDir+"/"+bucket.PackPrefix)
	left, right, _ := strings.Cut(name, "-")
	id, _ := strconv.ParseUint(left, 16, 64)
	pack, _ := strconv.ParseUint(right, 16, 64)
	l := Location{dir, ID(id)}
	return l, PackID(pack), l.PackKey(PackID(pack)) == key
}

// writtenKey is the metadata entry of an index by which [Unchanged] recognizes it.
const writtenKey = "written"

// Unchanged reports whether two results of a HEAD describe the same version of an index.
func Unchanged(a, b objstore.Info) bool {
	return a.Size == b.Size && a.Modified.Equal(b.Modified) && a.Metadata[writtenKey] == b.Metadata[writtenKey] &&
		a.CRC64NVME == b.CRC64NVME
}

// WriteIndex stores an index, encrypted if the store has an active key. A plain index is stored
// without the keys of its packs. All of the packs must be stored already.
func (l Location) WriteIndex(ctx context.Context, s *bucket.Bucket, x *Index) error {
	active, err := s.Keys().Active(ctx)
	if err != nil {
		return err
	}
	if active == nil {
		x = x.withoutKeys()
	}
	b, err := Encode(x)
	if err != nil {
		return err
	}
	metadata := map[string]string{writtenKey: strconv.FormatInt(x.Written.UnixNano(), 10)}
	if x.Summary != nil {
		metadata[summaryKey] = x.Summary.metadata()
	}
	_, err = put(ctx, s, active, l.IndexKey(), objstore.BytesBody(b), objstore.PutOptions{Metadata: metadata})
	return err
}

func (x *Index) withoutKeys() *Index {
	plain := *x
	plain.Encrypted = make(map[PackID]*codec.FileKey, len(x.Encrypted))
	for id := range x.Encrypted {
		plain.Encrypted[id] = nil
	}
	return &plain
}

// ReadIndex reads the index. size is its size according to a listing or a HEAD, or 0 if that is
// unknown. The error wraps [objstore.ErrNotFound], [ErrCorrupt], [ErrNewer], codec.ErrKey or a
// store's error.
func (l Location) ReadIndex(ctx context.Context, s *bucket.Bucket, size int64) (*Index, error) {
	return l.ReadPartitions(ctx, s, size, nil)
}

// ReadPartitions is like [Location.ReadIndex], but omits the entries for whose names wanted returns
// false, unless that is nil.
func (l Location) ReadPartitions(ctx context.Context, s *bucket.Bucket, size int64, wanted func(name string) bool) (*Index, error) {
	format := bucket.EnvelopeFormat{MaxStored: maxIndexSize, Corrupt: ErrCorrupt}
	x, err := bucket.GetEnvelope(ctx, format, s, l.IndexKey(), size, func(b []byte) (*Index, error) {
		return decode(b, wanted)
	})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", l.IndexKey(), err)
	}
	return x, nil
}

// WritePack stores a pack, encrypted if the store has an active key. The sources of its pieces must
// stay open until WritePack returns.
func (l Location) WritePack(ctx context.Context, s *bucket.Bucket, p *Pack) (StoredPack, error) {
	active, err := s.Keys().Active(ctx)
	if err != nil {
		return StoredPack{}, err
	}
	body, err := put(ctx, s, active, l.PackKey(p.ID), p.body(), objstore.PutOptions{})
	if err != nil || active == nil {
		return StoredPack{Size: body.Size}, err
	}
	key, err := codec.FileKeyOf(active, body)
	return StoredPack{Size: body.Size, Encrypted: true, Key: key}, err
}

// ReadPiece returns the batches of a piece of x, after verifying the piece's checksum. That takes one
// GET, or two if the pack is encrypted and x lacks its key. A piece has at most [MaxPiece] bytes,
// unless it is a single batch. The error wraps [ErrCorrupt], codec.ErrKey or the store's error.
// After [objstore.ErrNotFound], a newer index may have the offsets in another pack, or a segment may
// have them.
func (l Location) ReadPiece(ctx context.Context, s *bucket.Bucket, x *Index, p Piece) ([]byte, error) {
	key := l.PackKey(p.Pack)
	b, err := l.ReadRange(ctx, s, x, p, 0, p.Size+TrailerSize)
	if err != nil {
		return nil, err
	}
	data := b[:p.Size]
	sum := binary.LittleEndian.Uint64(b[p.Size:])
	if sum != checksum(xxh3.Hash(data), p.Pack, p.Position) {
		return nil, fmt.Errorf("%s: %w: the piece with the offsets %d to %d does not match its checksum", key, ErrCorrupt, p.From, p.Next-1)
	}
	return data, nil
}

// ReadRange is [Location.ReadPiece] for n bytes from the position off in the piece. The piece's
// checksum does not apply to a range, so the caller must verify the batches.
func (l Location) ReadRange(ctx context.Context, s *bucket.Bucket, x *Index, p Piece, off, n int64) ([]byte, error) {
	b, err := readPack(ctx, s, l.PackKey(p.Pack), x.Pack(p.Pack), p.Position+off, n)
	if errors.Is(err, objstore.ErrRange) || errors.Is(err, codec.ErrCorrupt) {
		return nil, fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	return b, err
}

// readPack returns n bytes of a pack's content from offset off.
func readPack(ctx context.Context, s *bucket.Bucket, key string, p StoredPack, off, n int64) (b []byte, err error) {
	read := func(off, n int64) ([]byte, error) { return objstore.ReadRange(ctx, s, key, off, n) }
	var d codec.Decoder
	switch {
	case !p.Encrypted:
		return read(off, n)
	case p.Key != nil:
		d, err = p.Key.Open(p.Size)
	default:
		d, err = codec.OpenEncrypted(ctx, s.Keys(), read, p.Size, codec.LabelOf(key))
	}
	if err != nil {
		return nil, fmt.Errorf("decrypt %s: %w", key, err)
	}
	stored, err := read(d.Locate(off, n))
	if err != nil {
		return nil, err
	}
	b = make([]byte, n)
	if _, err := io.ReadFull(d.Decode(bytes.NewReader(stored), off, n), b); err != nil {
		return nil, fmt.Errorf("decrypt %s: %w", key, err)
	}
	return b, nil
}

// put sends every index and pack, encrypted unless active is nil. It returns the stored body.
func put(ctx context.Context, s *bucket.Bucket, active *codec.Key, key string, body objstore.Body, o objstore.PutOptions) (_ objstore.Body, err error) {
	if active != nil {
		body, err = codec.Encrypt(ctx, s.NewChecksums(), active, body, codec.LabelOf(key))
	}
	if err == nil {
		_, err = s.Put(ctx, key, body, o)
	}
	if err != nil {
		return objstore.Body{}, fmt.Errorf("write %s: %w", key, err)
	}
	return body, nil
}
